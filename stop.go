package redlatch

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/internal/cancellation"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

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

// Close fails waiting calls with ErrClosed, cancels the contexts of all held locks, and releases
// the locks unless Config.KeepOnClose is set. It returns once the Locker's goroutines and the
// Observer's functions have returned. It does not close the store. The last call of a wait that has run
// out can delay it by half a second.
//
// Close does not wait for work that runs under a lock, as [Locker.Shutdown] does. The next holder
// may overlap with that work, and its Unlock or Do returns ErrLost and ErrClosed.
//
// If the store does not respond, Close gives up after about 8 to 13 s however many locks are held,
// and returns ErrUnavailable for each. They then expire in the store. If ctx ends first, Close
// returns its error and continues in the background; call Close again to wait for it.
func (l *Locker) Close(ctx context.Context) error {
	l.mu.Lock()
	l.beginClose()
	l.mu.Unlock()
	return l.awaitClose(ctx, "close")
}

// beginClose requires l.mu.
func (l *Locker) beginClose() {
	if !l.closed {
		l.closed = true
		go l.stop()
	}
}

func (l *Locker) awaitClose(ctx context.Context, op string) error {
	select {
	case <-l.done:
		return l.closeErr
	case <-ctx.Done():
		return &Error{Op: op, Err: cancellation.Cause(ctx)}
	}
}

// stop stops each component after those that can give it more work.
func (l *Locker) stop() {
	defer close(l.done)
	l.cancel(errClosing)
	l.joins.cancelAll()
	l.calls.Wait()
	l.closeErr = l.closeHolds()
	l.releases.Wait()
	l.renewals.Close()
	l.retrier.Close()
	l.events.wait()
}

// closeHolds ends all holds. Once it has run for as long as one Unlock may, the next release that
// gets no response makes it pass the remaining ones to the retrier.
func (l *Locker) closeHolds() error {
	const concurrency = 32
	holders, start := l.renewals.Holders(), time.Now()
	errs := make([]error, len(holders))
	slots := make(chan struct{}, concurrency)
	var outage atomic.Bool
	var work sync.WaitGroup
	for i, holder := range holders {
		h := holder.(leaseEvents).hold
		slots <- struct{}{}
		if l.cfg.KeepOnClose || outage.Load() {
			<-slots // this sends nothing, but may have to wait for a renewal in flight
			work.Go(func() { errs[i] = h.close(h.leaveLater) })
			continue
		}
		work.Go(func() {
			errs[i] = h.close(func() error {
				err := h.leave()
				if errors.Is(err, ErrUnavailable) && time.Since(start) >= lease.CallTimeout {
					outage.Store(true)
				}
				return err
			})
			<-slots
		})
	}
	work.Wait()
	return errors.Join(errs...)
}

// close ends the hold and, unless KeepOnClose is set, releases it with leave. It does not report a
// loss that was already known.
func (h *hold) close(leave func() error) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := &h.release
	if r.final != nil {
		return nil
	}
	if h.l.cfg.KeepOnClose {
		_, lostInFlight := h.stop(ErrClosed)
		r.final = cmp.Or(h.lostError(), lostInFlight, ErrClosed)
		h.finish(ErrClosed)
		return nil
	}
	knownLost := h.lease().Lost() != nil
	h.cancel(ErrClosed)
	err := h.releaseInStore(leave)
	if errors.Is(r.final, ErrNotHeld) {
		r.final = releasedByCloseError{}
	}
	if knownLost {
		return nil
	}
	return wrap("close", h.name(), err)
}

var errEarlierReleaseFailed = &kindError{ErrUnavailable, errors.New("the release of another lock timed out")}

// leaveLater is like leave, but passes the claim directly to the retrier.
func (h *hold) leaveLater() error {
	h.release.firstSent = cmp.Or(h.release.firstSent, elapsed.Now())
	return h.retryInBackground(h.releaseSeal(), errEarlierReleaseFailed)
}
