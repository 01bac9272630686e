//go:build !(darwin || dragonfly || freebsd || linux || windows)

package filestore

import "os"

// remote is not implemented on this system, so all file systems are accepted.
func remote(*os.File) (kind string, err error) { return "", nil }

func unmapped(uint32) bool { return false }
