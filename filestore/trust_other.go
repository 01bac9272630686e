//go:build !(darwin || dragonfly || freebsd || linux || netbsd || openbsd || windows)

package filestore

import "io/fs"

func checkPath(string) error             { return errUnsupported }
func checkOwn(string, fs.FileInfo) error { return errUnsupported }
func foreign(fs.FileInfo) error          { return errUnsupported }
