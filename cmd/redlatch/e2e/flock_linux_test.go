package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/flock"
)

// Each combination must give the same exit code and output as util-linux's flock(1). The lock is
// held in shared mode, so -s succeeds and -x conflicts. No case should wait.
func TestFlockMatchesUtilLinux(t *testing.T) {
	t.Parallel()
	file, err := os.Create(filepath.Join(t.TempDir(), "job"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = file.Close() })
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_SH); err != nil {
		t.Fatal(err)
	}
	for _, options := range []string{
		"-n", "-w 0", "-n -w 3600", "-w 3600 -n", "-nw3600", "--nb --timeout=3600", "-w 3600 -w 0",
		"-n -w 3600 -E 9", "-E 3 -E 4 -n", "-n -E 0", "-w 0 -E 255", "-n -E 256", "-n -E x",
		"-s", "-s -n -w 3600", "-x -s", "-s -x -n", "-s -e -n", "-s -o", "-s -F", "-s --",
		"-n -w soon", "-w soon -n", "-w soon -w 0", "-E x -E 3 -n", "-n -w .5", "-n -w 1e3",
		"--s", "--con=7 -n", "--t 0", "--n", "--ver", "-n -c",
	} {
		t.Run(options, func(t *testing.T) {
			t.Parallel()
			store := "file:" + t.TempDir()
			name, err := flock.Name(file.Name())
			if err != nil {
				t.Fatal(err)
			}
			acquired(t, store, "--shared", "--ttl", "2h", name)
			args := append(strings.Fields(options), file.Name(), "-c", "echo ran; exit 42")
			reference := exec.Command("flock", args...)
			reference.Env = environ()
			want, err := reference.Output()
			if reference.ProcessState == nil {
				t.Fatal(err)
			}
			p := start(t, store, slices.Concat([]string{"flock"}, args)...).want(reference.ProcessState.ExitCode())
			if got := p.out.String(); got != string(want) {
				t.Errorf("output = %q, flock(1) printed %q", got, want)
			}
		})
	}
}
