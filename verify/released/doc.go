// Package released checks the promises to the users of releases: the stored data of every format
// opens, the last release locks together with the current source, and its documented interfaces work.
// See README.md.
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

// Last is the commit of the last release.
const Last = "709f231c"

// sortedSet sorts lines and removes duplicates.
func sortedSet(lines []string) []string { return slices.Compact(slices.Sorted(slices.Values(lines))) }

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
