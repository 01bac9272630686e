package filestore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	stored "github.com/redlatch/redlatch/internal/record"
)

// self is the Store's liveness file, which is locked while the Store is alive. The lock belongs to
// the open file description, so Stores in one process are independent, and closing another
// descriptor does not release it. Go opens files with close-on-exec, so child processes do not keep
// it. On Windows, write access to the file takes the place of the lock; see markAlive.
type self struct {
	id   string
	open []*os.File // more than one if the file had to be recreated
}

// register creates the liveness file. It locks the file before renaming it into place, so an
// unlocked file always means a dead Store.
func (s *Store) register() error {
	temp := string(stored.Mark) + s.self.id
	var f *os.File
	err := s.withReserve(func() (err error) {
		f, err = s.alive.OpenFile(temp, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
		return err
	})
	if err != nil {
		return s.fault(aliveDir, temp, err)
	}
	if s.hasReserve() {
		fmt.Fprintf(f, "pid %d\n", os.Getpid()) // for operators only; a full disk must not prevent a release
	}
	ok, err := markAlive(f)
	if err == nil && !ok {
		err = errors.New("already locked by another process")
	}
	if err == nil {
		err = s.alive.Rename(temp, s.self.id)
	}
	if err != nil {
		_ = f.Close()
		_ = s.alive.Remove(temp)
		return s.fault(aliveDir, temp, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.self.open = append(s.self.open, f)
	return nil
}

// touch updates the liveness file's timestamp so that cleaners of temporary directories keep it,
// and recreates the file if it was deleted.
func (s *Store) touch() error {
	now := time.Now()
	err := s.alive.Chtimes(s.self.id, now, now)
	if errors.Is(err, fs.ErrNotExist) {
		err = s.register()
	}
	return err
}

// unregister makes other Stores consider this one dead.
func (s *Store) unregister() {
	_ = s.alive.Remove(s.self.id)
	_ = s.wake.Remove(s.self.id)
	for _, f := range s.self.open {
		_ = f.Close()
	}
}

// dead reports whether a Store has ended. If unsure, it reports false: a stale claim expires with
// its lease, but removing a live one would allow two holders. IDs are never reused, so a missing or
// unlocked file is conclusive.
func (s *Store) dead(id string) bool {
	if id == s.self.id {
		return false
	}
	f, err := openRegular(s.alive, id, os.O_RDONLY)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	defer f.Close()
	return abandoned(f)
}

// livenessCheck returns a version of dead that caches its results for one operation.
func (s *Store) livenessCheck() func(string) bool {
	known := make(map[string]bool)
	return func(id string) bool {
		d, ok := known[id]
		if !ok {
			d = s.dead(id)
			known[id] = d
		}
		return d
	}
}
