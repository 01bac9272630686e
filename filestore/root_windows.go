package filestore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/redlatch/redlatch/internal/acl"
	stored "github.com/redlatch/redlatch/internal/record"
)

// A dirRoot is an open directory. Its methods wait for programs that briefly have a file open, such
// as virus scanners.
type dirRoot struct{ *os.Root }

const (
	errSharingViolation syscall.Errno = 32

	errNotDir = acl.ErrNotDir
)

var (
	// ERROR_HANDLE_DISK_FULL, ERROR_DISK_FULL and ERROR_DISK_QUOTA_EXCEEDED
	diskFullErrors = []error{syscall.Errno(39), syscall.Errno(112), syscall.Errno(1295), syscall.ENOSPC}

	// ERROR_TOO_MANY_OPEN_FILES, ERROR_NOT_ENOUGH_MEMORY, ERROR_IO_DEVICE and ERROR_NO_SYSTEM_RESOURCES
	systemOutages = []error{syscall.Errno(4), syscall.Errno(8), syscall.Errno(1117), syscall.Errno(1450), errSharingViolation}

	// Windows reports some conflicts, including a pending deletion, as denied access.
	busyErrors = []error{errSharingViolation, syscall.ERROR_ACCESS_DENIED}
)

// These limit the wait for another program. The first is shorter, because it also delays the error
// for a missing permission.
var openTimeout, renameTimeout = time.Second, stuckAfter

// whileBusy repeats f while its file is in use.
func whileBusy(limit time.Duration, f func() error) error {
	err := f() // does not count toward the limit, so that a slow attempt is repeated too
	for start := time.Now(); isAny(err, busyErrors) && time.Since(start) < limit; err = f() {
		time.Sleep(time.Millisecond)
	}
	return err
}

// openRoot reopens dir, because the handle from os.OpenRoot would prevent its removal.
func openRoot(dir string) (*dirRoot, error) {
	first, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer first.Close()
	return (&dirRoot{first}).OpenRoot(".")
}

func (r *dirRoot) OpenRoot(name string) (*dirRoot, error) {
	sub, err := r.Root.OpenRoot(name)
	if err != nil {
		return nil, err
	}
	return &dirRoot{sub}, nil
}

func (r *dirRoot) OpenFile(name string, flag int, perm fs.FileMode) (f *os.File, err error) {
	err = whileBusy(openTimeout, func() error {
		f, err = r.Root.OpenFile(name, flag, perm)
		return err
	})
	return f, err
}

func (r *dirRoot) Rename(from, to string) error {
	err := whileBusy(renameTimeout, func() error { return r.Root.Rename(from, to) })
	if errors.Is(err, syscall.ERROR_ACCESS_DENIED) { // the target is open; the user can write here
		return &fs.PathError{Op: "rename", Path: to, Err: errSharingViolation}
	}
	return err
}

// Remove renames the file first, because a deleted file can keep its name until its last handle is
// closed. If the renamed file remains, it is ignored, and replaced by the next removal.
func (r *dirRoot) Remove(name string) error {
	removed := string(stored.Mark) + string(stored.Mark) + name
	if err := r.Rename(name, removed); err != nil {
		return err
	}
	_ = whileBusy(openTimeout, func() error { return os.Remove(filepath.Join(r.Name(), removed)) })
	return nil
}

// syncDir makes renames durable. Flushing requires write access.
func syncDir(root *dirRoot) error {
	return whileBusy(openTimeout, func() error {
		f, err := os.OpenFile(root.Name(), os.O_WRONLY|syscall.FILE_FLAG_BACKUP_SEMANTICS, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		return f.Sync()
	})
}

// peek is load for a caller without the shard's lock. A file can appear to be missing while it is
// being replaced (microsoft/STL#5501), so its absence is confirmed under that lock. If name is ""
// and the file's name is a hash, the file may belong to any shard.
func (s *Store) peek(ctx context.Context, file, name string) (*record, error) {
	r, _, err := s.load(file)
	if name == "" && strings.IndexByte(file, stored.Mark) < 0 {
		name, _ = url.PathUnescape(file)
	}
	for i := 0; i < shards && r == nil && err == nil; i++ {
		sh := &s.shards[i]
		if name != "" && sh != s.shardOf(name) {
			continue
		}
		if err := s.lockShard(ctx, sh); err != nil {
			return nil, err
		}
		r, _, err = s.load(file)
		sh.release()
	}
	return r, err
}

// fileName returns the name of the file that stores a lock. It escapes the first letter of a name
// that any version of Windows reserves for a device. [stored.FileName] already escapes capital
// letters, spaces, a trailing dot, and the tilde of an 8.3 alias.
func fileName(name string) string {
	file := stored.FileName(name)
	base, _, _ := strings.Cut(file, ".")
	if len(base) == 4 && '0' <= base[3] && base[3] <= '9' {
		base = base[:3] + "#"
	}
	switch base {
	case "aux", "con", "nul", "prn", "com#", "lpt#":
		return fmt.Sprintf("%%%02x%s", file[0], file[1:])
	}
	return file
}
