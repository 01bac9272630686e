package filestore

import (
	"errors"
	"os"

	"github.com/redlatch/redlatch/driver"
)

// Lifeline returns a duplicate of the locked file that marks this Store as alive. While any process
// has it open, the Store's claims last until their leases expire, even if this process dies. Pass
// it to a supervisor that must stop the protected work before the next holder starts. The caller
// must close it. On Windows, a duplicate of its handle must keep write access.
func (s *Store) Lifeline() (*os.File, error) {
	s.hasLifeline.Store(true)
	s = s.current.Load()
	if err := s.checkOpen(); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	// Only the newest file is still linked in the directory.
	f, err := duplicate(s.self.open[len(s.self.open)-1])
	if err != nil {
		return nil, &driver.Fault{Kind: driver.Unavailable, Err: errors.Join(errLifeline, err)}
	}
	return f, nil
}

var errLifeline = errors.New("cannot duplicate the store's liveness file")
