package filestore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/redlatch/redlatch/internal/acl"
)

// These checks ensure that only the user, SYSTEM and administrators can modify the directory or
// replace any component of its path.

const (
	maxLinks = 63 // Windows's limit

	trustAdvice = "to trust those users, use the store URL file:DIR?others_may_write=true (in Go, Options.OthersMayWrite)"
)

func makeDirs(dir string) error { return acl.MkdirAll(dir) }

// checkPath checks each existing component of dir, and of the targets of its links and junctions.
func checkPath(dir string) error {
	for paths, links := []string{dir}, 0; len(paths) > 0; {
		at := paths[0]
		paths = paths[1:]
		rights := acl.DeleteChild
		if parent := filepath.Dir(at); parent != at { // the root of a volume cannot be deleted
			paths, rights = append(paths, parent), rights|acl.Delete
		}
		if to := linkTarget(at); to != "" {
			if links++; links > maxLinks {
				return &fs.PathError{Op: "open", Path: dir, Err: syscall.ELOOP}
			}
			paths, rights = append(paths, to), acl.Write // a writer can redirect it
		}
		if err := checkAccess(dir, at, rights, false); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// linkTarget returns the absolute target of a link or junction, or "" if path is neither.
func linkTarget(path string) string {
	to, err := os.Readlink(path)
	switch {
	case err != nil:
		return ""
	case filepath.IsAbs(to):
		return filepath.Clean(to)
	case os.IsPathSeparator(to[0]):
		return filepath.Join(filepath.VolumeName(path), to)
	}
	return filepath.Join(filepath.Dir(path), to)
}

// checkOwn verifies that no other user can write to a directory or its files.
func checkOwn(dir string, _ fs.FileInfo) error {
	// Check the target of a link, from which the files inherit their permissions.
	at := dir
	for range maxLinks {
		to := linkTarget(at)
		if to == "" {
			break
		}
		at = to
	}
	return checkAccess(dir, at, acl.Write, true)
}

// checkAccess returns an error if another user owns at, which is in dir's path, or has any of the rights.
func checkAccess(dir, at string, rights acl.Rights, contents bool) error {
	list, err := acl.Get(at)
	if err != nil {
		return err
	}
	if owner := list.OtherOwner(); owner != "" {
		return untrusted(dir, at, fmt.Errorf("owned by %s instead of the current user; "+
			"run as the owner, or use a directory in your profile; %s", acl.Name(owner), trustAdvice))
	}
	other := list.Other(rights, contents)
	if other == "" {
		return nil
	}
	remedy := "use a directory in your profile"
	if at == dir {
		user, _ := acl.User() // Get has succeeded
		remedy += fmt.Sprintf(`, or make this one private: icacls "%s" /inheritance:r /grant:r "*%s:(OI)(CI)F" /remove:g *%s`, dir, user, other)
	}
	return untrusted(dir, at, fmt.Errorf("writable by %s; %s; %s", acl.Name(other), remedy, trustAdvice))
}

// makePrivate removes the access of other users to a file or directory.
func makePrivate(f *os.File, _ fs.FileInfo) error {
	list, err := acl.Get(f.Name())
	if err == nil && list.Other(acl.Read|acl.Write, true) != "" {
		err = acl.MakePrivate(f.Name())
	}
	if errors.Is(err, errors.ErrUnsupported) { // only OthersMayWrite allows such a file system
		return nil
	}
	return err
}

// foreign accepts every file, because a FileInfo has no owner. checkOwn has verified that other
// users cannot create files.
func foreign(fs.FileInfo) error { return nil }
