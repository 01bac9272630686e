package process

import (
	"os"
	"strings"

	"golang.org/x/sys/windows"
)

// Shell returns the arguments that run command with cmd.exe, or with %SHELL% if own and that are set.
// They override the registry's AutoRun commands, command extensions and delayed expansion.
func Shell(command string, own bool) []string {
	if name := os.Getenv("SHELL"); own && name != "" {
		return []string{name, "-c", command}
	}
	dir, _ := windows.GetSystemDirectory() // after an error, the shell is not found
	return []string{dir + `\cmd.exe`, "/d", "/e:on", "/v:off", "/s", "/c", command}
}

// FoldName returns the same string for all spellings of a variable's or a file's name.
func FoldName(name string) string { return strings.ToUpper(name) }
