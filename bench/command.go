//go:build unix

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
)

// A command is the path of a redlatch binary.
type command string

// commandDir contains the binary once it is built. All scenarios share it, because linking is slow.
var commandDir string

var createCommandDir = sync.OnceValue(func() (err error) {
	commandDir, err = os.MkdirTemp("", "redlatch-bench")
	return err
})

// buildCommand builds redlatch on first use. Call removeCommand before the process exits.
var buildCommand = sync.OnceValues(func() (_ command, err error) {
	if err := createCommandDir(); err != nil {
		return "", err
	}
	path := filepath.Join(commandDir, "redlatch")
	if out, err := exec.Command("go", "build", "-o", path, "github.com/redlatch/redlatch/cmd/redlatch").CombinedOutput(); err != nil {
		return "", fmt.Errorf("building redlatch: %w: %s", err, out)
	}
	return command(path), nil
})

func removeCommand() { os.RemoveAll(commandDir) }

// environment selects a store and hides the user's configuration.
func (c command) environment(url string) []string {
	return []string{"PATH=" + os.Getenv("PATH"), "HOME=" + filepath.Dir(string(c)), "REDLATCH_URL=" + url}
}
