package console

import (
	"io"
	"sync"
	"time"
)

// writeTimeout is how long Write waits before leaving a message to the background goroutine.
const writeTimeout = 200 * time.Millisecond

// asyncWriter is a writer that blocks only briefly. A stalled reader, such as a pager, a terminal
// after Ctrl-S or a hung log collector, must not delay stopping a command or releasing a lock.
// Messages still queued at exit are lost.
type asyncWriter struct {
	w io.Writer

	mu    sync.Mutex
	queue [][]byte
	done  chan struct{} // closed when the queue is drained; nil when idle
}

// maxQueued limits the queue. Later messages are dropped, because the first ones explain the cause.
const maxQueued = 100

// UseAsyncStderr keeps later messages from blocking if standard error is not being read.
func (c *Console) UseAsyncStderr() { c.Stderr = &asyncWriter{w: c.Stderr} }

func (p *asyncWriter) Write(text []byte) (int, error) {
	done, queued := p.add(text)
	if queued {
		return len(text), nil // the previous message is still blocked
	}
	const steps = 10 // a stall of the process uses up only one
	for range steps {
		select {
		case <-done:
			return len(text), nil
		case <-time.After(writeTimeout / steps):
		}
	}
	return len(text), nil
}

// add queues text and reports whether earlier messages are pending.
func (p *asyncWriter) add(text []byte) (done <-chan struct{}, queued bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	queued = p.done != nil
	if !queued {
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
		_, _ = p.w.Write(next) // there is nowhere to report an error
	}
}
