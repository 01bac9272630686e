// Package released checks compatibility with released versions: the exported Go API, the command
// line and stored data. The tests compare the current source with lists and data in testdata that
// were recorded from the releases. See README.md for how to add a release.
//
// Other behavior is covered by the rest of the test suite.
package released

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// Merge returns the sorted union of a and b.
func Merge(a, b []string) []string {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

// ReadList returns the non-empty lines of file, or nil if it does not exist.
func ReadList(file string) ([]string, error) {
	text, err := os.ReadFile(file)
	if err != nil && !os.IsNotExist(err) {
		return nil, err
	}
	var lines []string
	for s := bufio.NewScanner(bytes.NewReader(text)); s.Scan(); {
		if line := s.Text(); line != "" {
			lines = append(lines, line)
		}
	}
	return lines, nil
}

// goTool runs the go command in the workspace at root, which must be an absolute path.
func goTool(root string, args ...string) ([]byte, error) {
	cmd := exec.Command("go", args...)
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "GOWORK="+root+"/go.work")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s: %w\n%s", strings.Join(args, " "), err, stderr.String())
	}
	return out, nil
}
