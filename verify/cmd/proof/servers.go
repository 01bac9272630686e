//go:build unix

package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// serversFrom puts the Redis or Valkey server in dir first in PATH, as redis-server, and returns
// its version.
func serversFrom(dir string) (version string, restore func(), err error) {
	restore = func() {}
	if dir != "" {
		program := ""
		for _, name := range []string{"valkey-server", "redis-server"} { // the latter may be a link to the former
			if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
				program = path
			}
		}
		if program == "" {
			return "", nil, fmt.Errorf("%s has neither redis-server nor valkey-server", dir)
		}
		if program, err = filepath.Abs(program); err != nil {
			return "", nil, err
		}
		links, err := os.MkdirTemp("", "redlatch-servers")
		if err != nil {
			return "", nil, err
		}
		restore = func() { os.RemoveAll(links) }
		path := strings.Join([]string{links, os.Getenv("PATH")}, string(os.PathListSeparator))
		if err := errors.Join(os.Symlink(program, filepath.Join(links, "redis-server")), os.Setenv("PATH", path)); err != nil {
			restore()
			return "", nil, err
		}
	}
	output, err := exec.Command("redis-server", "--version").Output()
	if err != nil {
		restore()
		return "", nil, fmt.Errorf("redis-server: %w", err)
	}
	version, _, _ = strings.Cut(strings.TrimSpace(string(output)), " sha=") // Redis server v=7.0.15 sha=…
	return version, restore, nil
}
