package config

import (
	"io/fs"
	"os"
	"path/filepath"
)

func systemConfigDir() string {
	if dir := os.Getenv("ProgramData"); dir != "" {
		return filepath.Join(dir, "redlatch")
	}
	return ""
}

const hasUnixModes = false

// fileOwner returns the current user's ID, because Windows has no numeric owners.
func fileOwner(fs.FileInfo) int { return os.Geteuid() }
