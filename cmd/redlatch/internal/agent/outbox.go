package agent

import (
	"io"
	"os"
	"sync"
)

// maxUnread is how many bytes of responses may be queued before a connection stops reading requests.
const maxUnread = 4 << 20

// outbox queues a connection's responses and writes them in batches.
type outbox struct {
	w io.Writer

	mu      sync.Mutex
	changed sync.Cond
	queued  []byte
	file    *os.File // accompanies the next write, which closes it
	closed  bool
}

func newOutbox(w io.Writer) *outbox {
	o := &outbox{w: w}
	o.changed.L = &o.mu
	return o
}

// send queues a line, or drops it if the outbox is closed.
func (o *outbox) send(line []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.closed {
		o.queued = append(append(o.queued, line...), '\n')
		o.changed.Broadcast()
	}
}

// waitForRoom blocks while the queue is full, and reports whether the outbox is still open.
func (o *outbox) waitForRoom() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.queued) >= maxUnread && !o.closed {
		o.changed.Wait()
	}
	return !o.closed
}

func (o *outbox) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	o.changed.Broadcast()
}

// run writes until the outbox is closed and empty, or a write fails.
func (o *outbox) run() {
	defer o.close()
	for {
		batch, file := o.next()
		if len(batch) == 0 || o.write(batch, file) != nil {
			return
		}
	}
}

func (o *outbox) next() (batch []byte, file *os.File) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.queued) == 0 && !o.closed {
		o.changed.Wait()
	}
	batch, file = o.queued, o.file
	o.queued, o.file = nil, nil
	o.changed.Broadcast()
	return batch, file
}

func (o *outbox) write(batch []byte, file *os.File) error {
	if file != nil {
		defer file.Close()
		return writeWithFile(o.w, batch, file)
	}
	_, err := o.w.Write(batch)
	return err
}
