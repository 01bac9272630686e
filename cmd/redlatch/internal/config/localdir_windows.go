package config

import (
	"os"
	"path/filepath"
)

// LocalDir returns the default lock directory, in the user's cache directory.
func LocalDir() (string, error) {
	base, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(base, "redlatch")
	return dir, os.MkdirAll(dir, 0o700)
}
