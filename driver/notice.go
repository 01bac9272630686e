package driver

import (
	"sync"

	"github.com/redlatch/redlatch/lease"
)

// Notice reports that a claim was broken; its Seal records by whom and why. The zero value reports
// a restart or failover, after which any claim may be gone.
type Notice struct {
	Name, ID string
	Seal     lease.Seal

	// Free means that nothing was broken, and that the lock has become free for a claim that set
	// lease.Claim.Hint.
	Free bool
}

// Notices implements the Notify method for a Store that embeds it. The zero value is ready to use.
type Notices struct {
	mu        sync.RWMutex
	listeners map[*func(Notice)]struct{}
}

// Notify implements [Store].
func (n *Notices) Notify(f func(Notice)) (stop func()) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.listeners == nil {
		n.listeners = make(map[*func(Notice)]struct{})
	}
	n.listeners[&f] = struct{}{}
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()

		delete(n.listeners, &f)
	}
}

// Tell passes the notice to all subscribers.
func (n *Notices) Tell(notice Notice) {
	n.mu.RLock()
	defer n.mu.RUnlock()

	for f := range n.listeners {
		(*f)(notice)
	}
}

// Wanted reports whether there are any subscribers.
func (n *Notices) Wanted() bool {
	n.mu.RLock()
	defer n.mu.RUnlock()

	return len(n.listeners) > 0
}
