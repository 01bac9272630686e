package released

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

//go:embed testdata/list/list.go
var listing []byte

// Build builds the command in a source tree, adding a hook that lists its subcommands and flags.
func Build(root, binary string) error {
	own := binary + "-list.go"
	if err := os.WriteFile(own, listing, 0o600); err != nil {
		return err
	}
	return buildWith(root, binary, "cmd/redlatch", own)
}

// buildWith builds the program in dir with one extra file. If dir does not exist, that file is the
// whole program.
func buildWith(root, binary, dir, file string) error {
	overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{filepath.Join(root, dir, "released_here.go"): file}})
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
