//go:build unix

package records

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/jobstate"
)

func TestUnreadableRecordFiles(t *testing.T) {
	// Root ignores file permissions, so it repeats the test in a process that changes its user.
	const childVariable, nobody = "RECORDS_TEST_UNPRIVILEGED", 65534
	if os.Getenv(childVariable) != "" {
		check(t, syscall.Setuid(nobody))
	} else if os.Geteuid() == 0 {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = []string{childVariable + "=1"}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	for want, spoil := range map[error]func(file string) error{
		redlatch.ErrDenied:   func(file string) error { return os.Chmod(file, 0) },
		redlatch.ErrConflict: func(file string) error { return os.WriteFile(file, []byte("junk"), 0o600) },
	} {
		dir := filepath.Join(t.TempDir(), "locks")
		locks := newLocker(t, open(t, "file:"+dir))
		check(t, errors.Join(runJob(t, locks, "job")))
		pause(t, jobstate.Of(locks), "other")
		files, err := filepath.Glob(filepath.Join(dir, "*", "*redlatch*"))
		check(t, err)
		for _, file := range files {
			check(t, spoil(file))
		}
		if warnings, err := runJob(t, newLocker(t, open(t, "file:"+dir)), "job"); err != nil || !errors.Is(warnings, want) {
			t.Errorf("with %q: error %v and warnings %v, want only the warning %v", files, err, warnings, want)
		}
	}
}
