//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd || windows

package filestore

import (
	"errors"
	"io/fs"
	"os"
	"testing"
)

// A racedRoot loses the race to create each file, as on macOS: the file then exists, but the call
// reports that it does not.
type racedRoot struct{ *os.Root }

func (r racedRoot) OpenFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	if _, err := r.Lstat(name); err != nil && flag&os.O_CREATE != 0 {
		return nil, errors.Join(r.WriteFile(name, []byte("winner"), perm), fs.ErrNotExist)
	}
	return r.Root.OpenFile(name, flag, perm)
}

func TestLoserOfACreationRaceOpensTheWinnersFile(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	must(t, err)
	defer root.Close()
	f, err := openRegular(racedRoot{root}, bootFile, os.O_RDWR|os.O_CREATE)
	must(t, err)
	defer f.Close()
	if text, err := readAll(f); string(text) != "winner" {
		t.Errorf("read %q, %v; want the winner's file", text, err)
	}
}
