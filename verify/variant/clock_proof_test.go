//go:build unix && proof

package variant

import (
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"
)

func TestSkewShiftsTheWallClock(t *testing.T) {
	tree, err := Prepare(t.Context(), t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	binary := filepath.Join(t.TempDir(), "now")
	if err := tree.Build(t.Context(), binary, "./verify/variant/testdata/now"); err != nil {
		t.Fatal(err)
	}
	for _, skew := range []time.Duration{-time.Hour, 0, time.Hour} {
		cmd := exec.CommandContext(t.Context(), binary)
		cmd.Env = []string{SkewEnv(skew)}
		earliest := time.Now().Add(skew).Unix()
		out, err := cmd.Output()
		if err != nil {
			t.Fatal(err)
		}
		latest := time.Now().Add(skew).Unix()
		if got, err := strconv.ParseInt(string(out), 10, 64); err != nil || got < earliest || got > latest {
			t.Errorf("skew %v: time is %q, want %d to %d", skew, out, earliest, latest)
		}
	}
}
