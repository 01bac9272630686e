//go:build unix

package process

import (
	"cmp"
	"os"
)

// Shell returns the arguments that run command with /bin/sh, or with $SHELL if own is set.
func Shell(command string, own bool) []string {
	name := "/bin/sh"
	if own {
		name = cmp.Or(os.Getenv("SHELL"), name)
	}
	return []string{name, "-c", command}
}

// FoldName returns the same string for all spellings of a variable's name.
func FoldName(name string) string { return name }
