//go:build !windows

package filestore

import (
	"context"
	"io/fs"
	"os"
	"syscall"

	stored "github.com/redlatch/redlatch/internal/record"
)

// A dirRoot is an open directory, in which open files can be replaced and removed.
type dirRoot = os.Root

const errNotDir = syscall.ENOTDIR

var (
	diskFullErrors = []error{syscall.ENOSPC, syscall.EDQUOT}
	systemOutages  []error // in addition to outages
)

func openRoot(dir string) (*dirRoot, error) { return os.OpenRoot(dir) }

func makeDirs(dir string) error { return os.MkdirAll(dir, 0o700) }

// makePrivate removes the permissions of other users from a file or directory.
func makePrivate(f *os.File, info fs.FileInfo) error {
	switch {
	case info.Mode().Perm()&0o077 == 0:
		return nil
	case info.IsDir():
		return f.Chmod(0o700)
	}
	return f.Chmod(0o600)
}

func syncDir(root *dirRoot) error {
	f, err := root.Open(".")
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}

// peek is load for a caller without the shard's lock. It needs none, because files are replaced
// atomically.
func (s *Store) peek(_ context.Context, file, _ string) (*record, error) {
	r, _, err := s.load(file)
	return r, err
}

// fileName returns the name of the file that stores a lock.
func fileName(name string) string { return stored.FileName(name) }
