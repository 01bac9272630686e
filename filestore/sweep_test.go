//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd || windows

package filestore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// The live records sort first, so a sweep that restarts every time never reaches the expired ones.
func TestShortLivedStoresRemoveExpiredRecords(t *testing.T) {
	const live, expired = sweepBatch + 10, 3 * sweepBatch
	dir := t.TempDir()
	s, err := New(dir, Options{Detached: true})
	must(t, err)
	for i := range live {
		join(t, s, fmt.Sprint("a", i), claim(24*time.Hour))
	}
	for i := range expired {
		join(t, s, fmt.Sprint("b", i), claim(time.Hour))
	}
	must(t, s.Close(), os.Remove(filepath.Join(dir, sweptFile)))

	now, later := thisHost(), thisHost()
	wall, uptime := now.wall().Add(2*time.Hour), now.uptime()+2*time.Hour
	later.wall, later.uptime = func() time.Time { return wall }, func() time.Duration { return uptime }
	synctest.Test(t, func(t *testing.T) { // so that a slow disk cannot use up Close's time limit
		for range 3 {
			s, err := open(dir, Options{}, later)
			must(t, err)
			must(t, s.Close())
		}
	})
	if files, err := os.ReadDir(filepath.Join(dir, namesDir)); err != nil || len(files) != live {
		t.Errorf("%d records remain, want %d; error %v", len(files), live, err)
	}
}

func TestSweepLeavesSealedRecordUntilItExpires(t *testing.T) {
	dir, m, c := t.TempDir(), newMachine("one"), claim(time.Hour)
	s := openOn(t, dir, m.host())
	leave(t, s, "n", lease.NewID(), lease.Seal{}) // leaves a tombstone
	join(t, s, "n", c)
	leave(t, s, "n", c.ID, lease.Seal{For: time.Hour})
	before, err := os.ReadFile(File(dir, "n"))
	must(t, err)

	m.advance(2 * lease.Tombstone)
	s.sweepNames("")
	if after, err := os.ReadFile(File(dir, "n")); err != nil || string(after) != string(before) {
		t.Errorf("the record was rewritten as %q; error %v", after, err)
	}
	m.advance(time.Hour)
	s.sweepNames("")
	if _, err := os.Stat(File(dir, "n")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the expired record remains; error %v", err)
	}
}

func TestOversizedRecordIsRejected(t *testing.T) {
	dir := t.TempDir()
	s := newStore(t, dir)
	must(t, os.WriteFile(File(dir, "n"), nil, 0o600), os.Truncate(File(dir, "n"), maxFileSize+1))
	_, err := s.Inspect(t.Context(), "n")
	if fault, ok := errors.AsType[*driver.Fault](err); !ok || fault.Kind != driver.Misplaced || !errors.Is(err, errTooLarge) {
		t.Errorf("got %v, want a Misplaced fault about the size", err)
	}
}
