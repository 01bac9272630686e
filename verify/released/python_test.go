//go:build unix

package released

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestPythonCompatibility(t *testing.T) {
	t.Parallel()
	programs, err := filepath.Glob("testdata/python/*.py")
	if err != nil || len(programs) == 0 {
		t.Fatalf("no recorded Python program (%v)", err)
	}
	for _, program := range programs {
		t.Run(filepath.Base(program), func(t *testing.T) { runPython(t, root, command(t), program) })
	}
}

// runPython runs a program with the Python package of a source tree, and with binary as its agent.
func runPython(t *testing.T, source, binary string, program ...string) {
	t.Helper()
	s, err := newScript(t.Context(), binary, "")
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	cmd := exec.CommandContext(s.ctx, "python3", append([]string{"-B"}, program...)...)
	cmd.Env = append(s.env, "REDLATCH_BIN="+binary, "PYTHONPATH="+filepath.Join(source, "python/src")) //nolint:gocritic // s is not used again
	if out, err := cmd.CombinedOutput(); err != nil || !strings.HasSuffix(string(out), "finished\n") {
		t.Errorf("%s: %v\n%s", program, err, out)
	}
}
