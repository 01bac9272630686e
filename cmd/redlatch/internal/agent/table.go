package agent

import "sync"

// holdTable contains the waits and holds that have not ended, by the ID of their request.
type holdTable struct {
	mu   sync.Mutex
	byID map[uint64]*hold
}

// add reports false if the hold's ID is in use.
func (t *holdTable) add(h *hold) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byID[h.id] != nil {
		return false
	}
	if t.byID == nil {
		t.byID = make(map[uint64]*hold)
	}
	t.byID[h.id] = h
	return true
}

func (t *holdTable) find(id uint64) *hold {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byID[id]
}

// end removes a hold and passes it the request that ends it. It reports whether the hold existed.
func (t *holdTable) end(id uint64, e *ending) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.byID[id]
	if h == nil {
		return false
	}
	delete(t.byID, id)
	// A client that has not been sent the grant cannot have done the work.
	e.unused = e.unused || h.held.Load() == nil
	h.ending = e
	h.cancel()
	return true
}

// remove removes h and returns the request that ended it, if any. No other can reach it afterward.
func (t *holdTable) remove(h *hold) *ending {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h.ending == nil {
		delete(t.byID, h.id)
	}
	return h.ending
}

func (t *holdTable) len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.byID)
}

// each calls f, which must not block, for every hold.
func (t *holdTable) each(f func(*hold)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, h := range t.byID {
		f(h)
	}
}
