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

// Name returns the lock name for a file. It contains the path, or its hash if the path is not a
// valid name.
func Name(file string) (string, error) {
	path, err := filepath.Abs(file)
	if err != nil {
		return "", exit.Usagef("%s: %v", view.Quote(file), err)
	}
	path = realPath(path) // a symbolic link and its target share one lock
	name := "flock/" + strings.Trim(filepath.ToSlash(path), "/")
	if lease.CheckName(name) != nil {
		sum := sha256.Sum256([]byte(path))
		name = fmt.Sprintf("flock/%s", hex.EncodeToString(sum[:]))
	}
	return name, nil
}

// realPath resolves symbolic links even if the file does not exist, because flock(1) may create it
// at any time.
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
