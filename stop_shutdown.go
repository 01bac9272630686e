package redlatch

import "context"

// Shutdown closes the Locker without interrupting work that runs under its locks. Waiting and new
// requests fail with ErrClosed, while held locks are still renewed. Once every Held has been
// unlocked, sealed or abandoned, including lost ones, the Locker closes as with [Locker.Close] and
// Shutdown returns. It does not close the store.
//
// A holder may need more locks to finish, so Shutdown neither cancels nor rejects a request whose
// context derives from a valid hold of this Locker. A request that is granted just as Shutdown
// begins can also succeed. Shutdown waits for those holds too.
//
// If ctx ends first, Shutdown returns its error and releases nothing: the Locker still closes after
// the last release. Call Shutdown again to keep waiting, exit to let the leases expire, or call
// Close to release the locks while their work may still be running.
func (l *Locker) Shutdown(ctx context.Context) error {
	l.drain()
	l.closeIfUnused()
	return l.awaitClose(ctx, "shutdown")
}

// beginRequest is like enter, for a call that can return a hold. The caller must call endRequest.
func (l *Locker) beginRequest(ctx context.Context) error {
	if l.draining.Err() != nil && !l.isHolder(ctx) {
		return ErrClosed
	}
	// Counting first ensures that either closeIfUnused sees the request or enter rejects it.
	l.users.Add(1)
	err := l.enter()
	if err != nil {
		l.removeUser()
	}
	return err
}

func (l *Locker) endRequest() {
	l.calls.Done()
	l.removeUser()
}

// removeUser records the end of a request or a hold. The last one completes a Shutdown.
func (l *Locker) removeUser() {
	users := l.users.Add(-1)
	if users == 0 && l.draining.Err() != nil {
		l.closeIfUnused()
	}
}

func (l *Locker) closeIfUnused() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.users.Load() == 0 {
		l.beginClose()
	}
}

// validHoldKey is the context key for any hold of a Locker that is neither lost nor released.
type validHoldKey struct{ l *Locker }

func (l *Locker) isHolder(ctx context.Context) bool { return ctx.Value(validHoldKey{l}) != nil }

// closing returns a context that ends when the request must stop waiting and return ErrClosed.
func (r *request) closing() context.Context {
	if r.l.isHolder(r.caller) {
		return r.l.ctx
	}
	return r.l.draining
}
