package process

import (
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/windows"
)

// Shell returns the arguments that run command with cmd.exe, or with %SHELL% if own and that are set.
func Shell(command string, own bool) []string {
	name := os.Getenv("SHELL")
	if !own || name == "" {
		dir, _ := windows.GetSystemDirectory() // after an error, the shell is not found
		name = dir + `\cmd.exe`
	}
	if strings.TrimSuffix(strings.ToLower(filepath.Base(name)), ".exe") == "cmd" {
		return []string{name, "/c", command}
	}
	return []string{name, "-c", command}
}

// FoldName returns the same string for all spellings of a variable's name.
func FoldName(name string) string { return strings.ToUpper(name) }
