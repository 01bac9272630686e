//go:build unix

package process

import (
	"cmp"
	"os"
)

// Shell is how -c runs its string: with sh, or with the shell of whoever calls.
func Shell(command string, own bool) []string {
	name := "/bin/sh"
	if own {
		name = cmp.Or(os.Getenv("SHELL"), name)
	}
	return []string{name, "-c", command}
}
