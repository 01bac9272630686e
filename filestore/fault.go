package filestore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/redlatch/redlatch/driver"
)

// fault classifies a file error and adds the full path, because os.Root reports only relative ones.
func (d *directory) fault(dir, file string, err error) error {
	if _, ok := errors.AsType[*driver.Fault](err); ok {
		return err
	}
	path := filepath.Join(d.dir, dir, file)
	if inner, ok := errors.AsType[*fs.PathError](err); ok {
		err = &fs.PathError{Op: inner.Op, Path: path, Err: inner.Err}
	} else {
		err = fmt.Errorf("%s: %w", path, err)
	}
	kind := driver.Unavailable
	switch {
	case errors.Is(err, fs.ErrPermission):
		kind, err = driver.Denied, fmt.Errorf("%w (locks belong to one user: run as their owner, or use another directory)", err)
	case errors.Is(err, syscall.EROFS):
		kind, err = driver.Denied, fmt.Errorf("%w (remount it read-write, or use another directory)", err)
	case errors.Is(err, syscall.ELOOP):
		kind, err = driver.Denied, fmt.Errorf("%w (symbolic link or unexpected file type: find out who created it, and remove it)", err)
	case errors.Is(err, errNotDir):
		err = fmt.Errorf("%w (part of the path is a file: specify a directory)", err)
	case isDiskFull(err):
		err = fmt.Errorf("%w (free some space, inodes or quota; until then, locks can be renewed and released but not acquired)", err)
	case errors.Is(err, fs.ErrNotExist):
		err = fmt.Errorf("%w (the directory may have been removed or moved)", err)
	}
	return &driver.Fault{Kind: kind, Err: err, Unrecognized: kind == driver.Unavailable && !isOutage(err)}
}

// isOutage reports whether the host is short of a resource, or its disk has failed or stalled.
func isOutage(err error) bool {
	return isDiskFull(err) || isAny(err, outages) || isAny(err, systemOutages)
}

var outages = []error{syscall.EIO, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.ENOLCK, context.DeadlineExceeded}

// untrusted returns the error for a directory that another user could modify through the path at.
func untrusted(dir, at string, why error) error {
	if at == dir {
		return &driver.Fault{Kind: driver.Denied, Err: fmt.Errorf("lock directory %s: %w", dir, why)}
	}
	return &driver.Fault{Kind: driver.Denied, Err: fmt.Errorf(
		"lock directory %s: %s in its path could be used to replace it: %w", dir, at, why)}
}

// misplaced returns the error for an invalid record, which blocks its lock until an operator
// intervenes.
func (d *directory) misplaced(file string, err error) error {
	return &driver.Fault{Kind: driver.Misplaced, Err: fmt.Errorf(
		"%s: %w; the lock is blocked: repair the file, or delete it if you are sure that the lock is not held",
		filepath.Join(d.dir, namesDir, file), err)}
}

// lockFileTimeout returns the error for a call whose context ended while it waited for a lock file.
func (s *Store) lockFileTimeout(ctx context.Context, file string) error {
	return &driver.Fault{Kind: driver.Unavailable, Err: fmt.Errorf(
		"waiting for %s: %w", filepath.Join(s.dir, file), ctx.Err())}
}

func isDiskFull(err error) bool { return isAny(err, diskFullErrors) }

func isAny(err error, targets []error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}
