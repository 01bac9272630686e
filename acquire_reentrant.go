package redlatch

import (
	"errors"
	"fmt"

	"github.com/redlatch/redlatch/lease"
)

// holdKey is the key under which a hold's context carries the hold.
type holdKey struct {
	l    *Locker
	name string
}

// covers returns an error if a hold with these options cannot satisfy a nested request.
func (o Options) covers(inner Options) error {
	mode := inner.mode()
	switch {
	case o.mode() != mode && !(o.mode() == lease.Exclusive && mode == lease.Shared):
		return &kindError{ErrConflict, fmt.Errorf("requested as %v, but the outer hold is %v", mode, o.mode())}
	case mode == lease.Permit && (inner.Slots != o.Slots || max(inner.Weight, 1) > max(o.Weight, 1)):
		return &kindError{ErrConflict, fmt.Errorf("requested %d of %d slots, but the outer hold has %d of %d",
			max(inner.Weight, 1), inner.Slots, max(o.Weight, 1), o.Slots)}
	case inner.HoldAtLeast > o.HoldAtLeast:
		return invalid("HoldAtLeast %v exceeds the outer hold's %v; set it on the outer hold", inner.HoldAtLeast, o.HoldAtLeast)
	case inner.MaxHold > 0 && (o.MaxHold == 0 || inner.MaxHold < o.MaxHold):
		return invalid("MaxHold %v is stricter than the outer hold's %v (0 is no limit); set it on the outer hold", inner.MaxHold, o.MaxHold)
	case inner.StopMargin > o.StopMargin:
		return invalid("StopMargin %v exceeds the outer hold's %v; set it on the outer hold", inner.StopMargin, o.StopMargin)
	}
	return nil
}

var errSelfDeadlock = errors.New("the caller's context already holds this lock, so waiting would deadlock; " +
	"set Options.Reentrant, or use an unrelated context for work that the holder does not wait for")

// reenter returns another Held for a hold of the same name in the caller's context, or nil, nil if
// there is none. Without Reentrant, such a hold is an error. The outer hold's options apply.
//
// The context identifies the holder, not the goroutine: any code that is given it runs under the lock.
func (r *request) reenter() (*Held, error) {
	h, _ := r.caller.Value(holdKey{r.l, r.name}).(*hold)
	if h == nil {
		return nil, nil
	}
	if h.ended() { // checked first, because a release in flight holds h.mu
		return nil, h.lostError()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.release.final != nil, h.release.started():
		return nil, nil
	case !r.o.Reentrant:
		return nil, &HeldError{Holder: h.holder(), Cause: errSelfDeadlock}
	}
	if err := h.options().covers(r.o); err != nil {
		return nil, err
	}
	h.release.refs++
	ctx := *h.context()
	ctx.values = r.caller
	return &Held{hold: h, ctx: &ctx}, nil
}
