package fence

import "sync"

// Register records the last token of each resource in memory, for a process that is the only writer
// of those resources. It keeps a token for every resource ever written, and loses them all when the
// process exits. The zero value is ready to use, and a Register is safe for concurrent use.
type Register struct {
	mu   sync.Mutex
	last map[string]*resourceState
}

type resourceState struct {
	mu sync.Mutex // held during a write
	by Token
}

// Write calls write and returns its error, or returns a [StaleError] if t is stale. Writes to one
// resource are serialized, so a later holder cannot write between the check and the write. The
// token is recorded even if write fails or panics, because it may have had an effect.
func (r *Register) Write(resource string, t Token, write func() error) error {
	w := r.of(resource)
	w.mu.Lock()
	defer w.mu.Unlock()

	if err := w.by.Admits(t); err != nil {
		return err
	}
	w.by = t
	return write()
}

func (r *Register) of(resource string) *resourceState {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.last == nil {
		r.last = make(map[string]*resourceState)
	}
	w := r.last[resource]
	if w == nil {
		w = &resourceState{}
		r.last[resource] = w
	}
	return w
}
