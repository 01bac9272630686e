package flock

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/lease"
)

// Name is the lock's name for a file: its path, or a hash of one that is no name.
func Name(file string) (string, error) {
	path, err := filepath.Abs(file)
	if err != nil {
		return "", exit.Usagef("%s: %v", view.Quote(file), err)
	}
	path = realPath(path) // two names of one file are one lock
	name := "flock/" + strings.Trim(filepath.ToSlash(path), "/")
	if lease.CheckName(name) != nil {
		sum := sha256.Sum256([]byte(path))
		name = fmt.Sprintf("flock/%s", hex.EncodeToString(sum[:]))
	}
	return name, nil
}

// realPath follows symbolic links, also to where no file is yet: flock(1) may make it at any time.
func realPath(path string) string {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	dir := filepath.Dir(path)
	if dir == path {
		return path
	}
	return filepath.Join(realPath(dir), filepath.Base(path))
}

// Prefix converts a path prefix to the prefix of the names that redlatch flock uses.
func Prefix(prefix string) string {
	if !strings.HasPrefix(prefix, "/") {
		return prefix
	}
	dir, file := filepath.Split(prefix)
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = strings.TrimSuffix(filepath.ToSlash(real), "/") + "/"
	}
	return "flock" + dir + file
}
