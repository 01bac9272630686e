//go:build unix && proof

package names

import (
	"os/exec"
	"testing"
)

func TestPythonArgumentsKeepTheirNames(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "../../.ci/python", "test", "-m", "proof", "tests/test_name_corpus.py")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
