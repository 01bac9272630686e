package tee

import (
	"io"
	"os"
	"sync"
	"sync/atomic"
)

// spool holds a stream back in a temporary file. If that cannot grow, the stream is passed on
// instead, so a full disk loses no output and does not fail the command.
type spool struct {
	file, to *os.File
	overflow atomic.Pointer[error]

	mu    sync.Mutex // held during writes, which may block
	shown bool
}

// newSpool adds a spool for the stream to.
func (t *Tee) newSpool(to *os.File) (*spool, error) {
	f, err := tempFile()
	if err != nil {
		return nil, err
	}
	s := &spool{file: f, to: to}
	t.spools = append(t.spools, s)
	return s, nil
}

func (s *spool) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shown {
		return s.to.Write(p)
	}
	held, full := s.file.Write(p)
	if full == nil {
		return held, nil
	}
	s.overflow.Store(&full)
	if err := s.showLocked(); err != nil {
		return held, err
	}
	n, err := s.to.Write(p[held:])
	return held + n, err
}

func (s *spool) show() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.showLocked()
}

func (s *spool) showLocked() error {
	if s.shown {
		return nil
	}
	s.shown = true
	info, err := s.file.Stat() // a daemon may never stop writing
	if err != nil {
		return err
	}
	_, err = io.Copy(s.to, io.NewSectionReader(s.file, 0, info.Size()))
	return err
}
