//go:build unix

package localdir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"syscall"
)

// Path returns the default lock directory, creating it if necessary. It prefers
// /run/lock/redlatch for root and a private directory in /var/tmp for other users. It ignores
// TMPDIR and XDG_RUNTIME_DIR so that cron, shells and services share the same locks.
func Path() (string, error) {
	own := "redlatch-" + strconv.Itoa(os.Geteuid())
	dirs := []string{"/var/tmp/" + own, "/tmp/" + own}
	if os.Geteuid() == 0 {
		dirs = append([]string{"/run/lock/redlatch"}, dirs...)
	}
	var err error
	for _, dir := range dirs {
		err = ensurePrivateDir(dir)
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, syscall.EROFS) {
			return dir, err // do not skip an unsafe directory: locks elsewhere would not exclude its users
		}
	}
	return "", err
}

// ensurePrivateDir creates dir if necessary and rejects it if other users can write to it. Any user
// can create it first in /tmp or /run/lock, and removing a lock file allows a second holder.
func ensurePrivateDir(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	info, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	switch {
	case !info.IsDir():
		return fmt.Errorf("%s is not a directory", dir)
	case !ok || int(stat.Uid) != os.Geteuid():
		return fmt.Errorf("%s is owned by another user", dir)
	case info.Mode().Perm()&0o022 != 0:
		return fmt.Errorf("%s is writable by other users (mode %04o); for a container's own volume, use the store URL file:%[1]s?others_may_write=true",
			dir, info.Mode().Perm())
	}
	return nil
}
