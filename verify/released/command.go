package released

import (
	"embed"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

//go:embed testdata/list
var listing embed.FS

// Build builds the command in a source tree, adding a hook that lists its subcommands and flags.
func Build(root, binary string) error {
	adapter := "root.go"
	if _, err := os.Stat(filepath.Join(root, "cmd/redlatch/internal/cli")); err != nil {
		adapter = "root_legacy.go"
	}
	dir, err := os.MkdirTemp("", "redlatch-list-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := os.CopyFS(dir, listing); err != nil {
		return err
	}
	list := filepath.Join(dir, "testdata/list")
	return buildWith(root, binary, "cmd/redlatch", filepath.Join(list, "list.go"), filepath.Join(list, adapter))
}

// buildWith builds the program in a directory of a source tree, with files added to it. If the
// directory does not exist, files are the whole program.
func buildWith(root, binary, dir string, files ...string) error {
	replace := make(map[string]string)
	for i, file := range files {
		replace[filepath.Join(root, dir, fmt.Sprintf("released%d.go", i))] = file
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return err
	}
	if err := os.WriteFile(binary+"-overlay", overlay, 0o600); err != nil {
		return err
	}
	_, err = goTool(root, "build", "-overlay", binary+"-overlay", "-o", binary, "./"+dir)
	return err
}

// Verbs lists the subcommands, flags and exit codes of a binary made by Build. Hidden entries work
// but do not appear in the help.
func Verbs(binary string) (shown, hidden []string, err error) {
	cmd := exec.Command(binary)
	cmd.Env = []string{"REDLATCH_LIST=1"}
	out, err := cmd.Output()
	if err != nil {
		return nil, nil, fmt.Errorf("listing subcommands: %w", err)
	}
	for line := range strings.Lines(string(out)) {
		line = strings.TrimSuffix(line, "\n")
		if line, ok := strings.CutPrefix(line, "hidden "); ok {
			hidden = append(hidden, line)
			continue
		}
		shown = append(shown, line)
	}
	return shown, hidden, nil
}
