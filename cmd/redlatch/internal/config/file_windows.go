package config

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/redlatch/redlatch/internal/acl"
)

func systemConfigDir() string {
	if dir := os.Getenv("ProgramData"); dir != "" {
		return filepath.Join(dir, "redlatch")
	}
	return ""
}

// checkSystemFile rejects a file that another user controls, and could use to redirect this user's
// locks. By default, every user can create files in ProgramData.
func checkSystemFile(path string) error {
	list, err := acl.Get(path)
	if err != nil {
		return err
	}
	if other := cmp.Or(list.OtherOwner(), list.Other(acl.Write, false)); other != "" {
		return fmt.Errorf("%s applies to all users, but %s can modify it: have an administrator delete it or create it again", path, acl.Name(other))
	}
	return nil
}

// exposure says which other users can read a file and how to prevent that, or is "".
func exposure(path string) string {
	list, _ := acl.Get(path) // empty after an error
	other := list.Other(acl.Read, false)
	if other == "" {
		return ""
	}
	return "readable by " + acl.Name(other) + ": remove that access with icacls, or use a file in your profile"
}

// fileOwner returns the current user's ID, because Windows has no numeric owners.
func fileOwner(fs.FileInfo) int { return os.Geteuid() }
