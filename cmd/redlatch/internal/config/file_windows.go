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

// fileOwner says that it is ours: Windows has no numbers for users.
func fileOwner(fs.FileInfo) int { return os.Geteuid() }
