//go:build unix

package config

import (
	"io/fs"
	"syscall"
)

func systemConfigDir() string { return "/etc/redlatch" }

// hasUnixModes: the mode of a file says who can read it.
const hasUnixModes = true

// fileOwner is the user whom a file belongs to.
func fileOwner(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }
