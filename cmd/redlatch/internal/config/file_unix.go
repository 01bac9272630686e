//go:build unix

package config

import (
	"io/fs"
	"syscall"
)

func systemConfigDir() string { return "/etc/redlatch" }

// hasUnixModes reports whether permission bits determine who can read a file.
const hasUnixModes = true

// fileOwner returns the user ID of the file's owner.
func fileOwner(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }
