// Package tee keeps the end of a command's output without changing what its streams receive. It can
// also hold the output back until the command's result is known.
package tee

import (
	"errors"
	"os"
	"sync"
)

// Tee passes a command's output on to this process's streams, and keeps its end.
type Tee struct {
	limit int
	ends  []*os.File // closing them tells the relays that the command has exited
	flush sync.Once
	done  chan struct{} // closed when the relays have finished

	spools []*spool // empty unless the output is held back

	mu   sync.Mutex
	tail []byte
	err  error
}

func (t *Tee) keep(p []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.tail = append(t.tail, p[max(len(p)-t.limit, 0):]...)
	t.tail = t.tail[max(len(t.tail)-t.limit, 0):]
}

func (t *Tee) fail(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.err = err
}

// Tail returns the end of the output so far.
func (t *Tee) Tail() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.tail)
}

// Err returns why some of the output so far was not passed on, unless its reader had closed the pipe.
func (t *Tee) Err() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.err
}

// Flush must be called after the command has exited. The channel is closed once the command's output
// has been passed on, even if a descendant still has a stream open.
func (t *Tee) Flush() <-chan struct{} {
	t.flush.Do(func() {
		for _, f := range t.ends {
			_ = f.Close()
		}
	})
	return t.done
}

// Show passes on the output that was held back, and any that follows.
func (t *Tee) Show() (err error) {
	for _, s := range t.spools {
		err = errors.Join(err, s.show())
	}
	return err
}

// Overflow returns why the output could not be held back and was passed on instead, or nil.
func (t *Tee) Overflow() error {
	for _, s := range t.spools {
		if err := s.overflow.Load(); err != nil {
			return *err
		}
	}
	return nil
}

// Close discards the output that is held back.
func (t *Tee) Close() {
	t.Flush()
	for _, s := range t.spools {
		_ = s.file.Close()
	}
}
