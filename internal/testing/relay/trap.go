package relay

import "slices"

type action int

const (
	hold action = iota
	dropReply
	cutReply
)

// A Trap intercepts one request. A retry passes unless another trap is set.
type Trap struct {
	relay    *Relay
	match    Match
	action   action
	caught   chan struct{}
	released bool // guarded by the relay
}

// Caught returns a channel that is closed when the trap triggers: for Hold, when the request
// reaches the relay; otherwise when the server has executed it and the reply is dropped.
func (t *Trap) Caught() <-chan struct{} { return t.caught }

// Release forwards a held request, or removes a trap that has not triggered. It is idempotent.
func (t *Trap) Release() {
	t.relay.change(func() {
		t.released = true
		t.relay.traps = slices.DeleteFunc(t.relay.traps, func(other *Trap) bool { return other == t })
	})
}

// takeTraps removes and returns the first matching Hold trap and the first matching reply trap. The
// caller must hold r.mu.
func (r *Relay) takeTraps(args []string) (holds, reply *Trap) {
	r.traps = slices.DeleteFunc(r.traps, func(t *Trap) bool {
		place := &reply
		if t.action == hold {
			place = &holds
		}
		if *place != nil || !t.match(args) {
			return false
		}
		*place = t
		return true
	})
	return holds, reply
}
