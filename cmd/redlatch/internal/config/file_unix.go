//go:build unix

package config

import (
	"io/fs"
	"os"
	"syscall"
)

func systemConfigDir() string { return "/etc/redlatch" }

// checkSystemFile accepts the file, because only root can create it.
func checkSystemFile(string) error { return nil }

// exposure says which other users can read a file and how to prevent that, or is "".
func exposure(path string) string {
	if info, err := os.Stat(path); err != nil || info.Mode().Perm()&0o004 == 0 {
		return ""
	}
	return "readable by all users: use chmod 600"
}

// fileOwner returns the user ID of the file's owner.
func fileOwner(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }
