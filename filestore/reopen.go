package filestore

import (
	"errors"
	"io/fs"
	"sync"
	"sync/atomic"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/precheck"
)

// A reopener lets a Store outlive its directory, which a cleaner of temporary files may remove. The
// Store then forwards its calls to a successor in a new directory, where its claims are gone.
type reopener struct {
	current     atomic.Pointer[Store] // the Store itself, or its latest successor
	hasLifeline atomic.Bool

	reopening sync.Mutex
	final     bool // Close has been called
}

// follow calls f with the current Store, and again with a successor if the directory was removed.
func follow[T any](s *Store, f func(*Store) (T, error)) (T, error) {
	current := s.current.Load()
	v, err := f(current)
	if err == nil || !current.removed() {
		return v, err
	}
	if err := s.reopen(current); err != nil {
		return v, err
	}
	return f(s.current.Load())
}

func (s *Store) removed() bool { return errors.Is(s.checkInPlace(), fs.ErrNotExist) }

// reopen replaces old, unless another call has done so.
func (s *Store) reopen(old *Store) error {
	s.reopening.Lock()
	defer s.reopening.Unlock()

	if s.final {
		return precheck.ErrClosed
	}
	if s.current.Load() != old {
		return nil
	}
	// A lifeline does not reach the new directory. Detached holds also outlast a crash.
	o := s.o
	o.Detached = o.Detached || s.hasLifeline.Load()
	next, err := open(s.dir, o, s.host)
	if err != nil {
		return err
	}
	next.onWarning = s.onWarning
	next.Notify(s.Tell)
	s.current.Store(next)
	old.stop()
	s.Tell(driver.Notice{}) // all holds are lost
	return nil
}
