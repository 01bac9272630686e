package released

import (
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

//go:embed testdata/interface.py
var listInterface string

// PythonAPI lists the public names of the Python package in a source tree, with their members and
// parameters. It runs the Python environment of the tree at current.
func PythonAPI(current, source string) ([]string, error) {
	cmd := exec.Command(filepath.Join(current, ".ci/python"), "run", "-B", "-c", listInterface)
	cmd.Env = append(os.Environ(), "PYTHONPATH="+filepath.Join(source, "python/src"))
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("listing the Python API: %w\n%s", err, stderr.String())
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n"), nil
}
