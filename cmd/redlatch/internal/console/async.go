package console

import (
	"io"
	"sync"
	"time"
)

// writeTimeout is how long a message may take to be read before we go on without it.
const writeTimeout = 200 * time.Millisecond

// asyncWriter is where the messages of a run go. Whoever should read them may have stopped
// reading: a pager, a terminal after Ctrl-S, a log collector that hangs. That must keep no
// command running and no lock held, so a message that is not taken is written later, by a
// goroutine, and lost if we end before.
type asyncWriter struct {
	w io.Writer

	mu    sync.Mutex
	queue [][]byte
	done  chan struct{} // closed when all is written; nil: nothing is to be
}

// maxQueued is how many messages wait for a reader. What comes then is lost: the first ones say
// what happened.
const maxQueued = 100

// UseAsyncStderr keeps later messages from blocking if standard error is not being read.
func (c *Console) UseAsyncStderr() { c.Stderr = &asyncWriter{w: c.Stderr} }

func (p *asyncWriter) Write(text []byte) (int, error) {
	done, queued := p.add(text)
	if queued {
		return len(text), nil // nobody has read the one before
	}
	for range 10 { // a moment in which this process stands still is one of them
		select {
		case <-done:
			return len(text), nil
		case <-time.After(writeTimeout / 10):
		}
	}
	return len(text), nil
}

// add reports whether there are others before it.
func (p *asyncWriter) add(text []byte) (done <-chan struct{}, queued bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if queued = p.done != nil; !queued {
		p.done = make(chan struct{})
		go p.write()
	}
	if len(p.queue) < maxQueued {
		p.queue = append(p.queue, append([]byte(nil), text...))
	}
	return p.done, queued
}

func (p *asyncWriter) write() {
	for {
		p.mu.Lock()
		if len(p.queue) == 0 {
			close(p.done)
			p.done = nil
			p.mu.Unlock()
			return
		}
		next := p.queue[0]
		p.queue = p.queue[1:]
		p.mu.Unlock()
		_, _ = p.w.Write(next) // whether anybody reads it is not our business
	}
}
