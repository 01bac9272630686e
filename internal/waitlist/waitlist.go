// Package waitlist tracks the goroutines that wait for claims in a store. Each one polls its claim,
// then sleeps until it is notified or the next poll is due.
package waitlist

import (
	"context"
	"hash/maphash"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// pollTimeout limits a poll, like other store calls. Without it, a poll on a dead connection could
// hang while the claim is granted.
const pollTimeout = lease.CallTimeout

// maxPollInterval limits the time between polls, because timers stop while the machine is
// suspended.
const maxPollInterval = time.Minute

// A Look is a function that polls the store once for a claim's standing. It must return when ctx
// ends. again is the time until the next poll if no notification arrives.
type Look func(ctx context.Context) (st lease.Standing, again time.Duration, err error)

// List tracks the waiting goroutines of one Store. The zero value is ready to use.
type List struct {
	// OneLooks makes only the first waiter of each name poll periodically. The Store's polls must
	// then wake the other waiters whose claims have changed.
	OneLooks bool

	mu     sync.Mutex
	names  map[string][]*waiter // in order of arrival
	claims map[string][]*waiter // by claim ID
}

type waiter struct {
	name, id string
	rev      uint64        // the revision that the caller has seen
	found    uint64        // the revision at the last Compare
	wake     chan struct{} // buffered, so that a notification during a poll is not lost
}

// Wait polls until the claim's Rev differs from rev or a poll fails. The waiter is registered
// before the first poll, so it cannot miss a later change.
func (l *List) Wait(ctx context.Context, name, id string, rev uint64, poll Look) (lease.Standing, error) {
	w := &waiter{name: name, id: id, rev: rev, wake: make(chan struct{}, 1)}
	l.register(w)
	defer l.unregister(w)
	for ctx.Err() == nil {
		st, again, err := poll.withTimeout(ctx)
		changed := err == nil && st.Rev != rev
		storeFailed := err != nil && ctx.Err() == nil
		if changed || storeFailed {
			return st, err
		}
		var timer <-chan time.Time
		if l.pollsPeriodically(w) {
			if again <= 0 { // avoids a timer that is already due, as elapsed.Pause does
				continue
			}
			timer = time.After(min(again, maxPollInterval))
		}
		select {
		case <-timer:
		case <-w.wake:
		case <-ctx.Done():
		}
	}
	return lease.Standing{}, &driver.Fault{Kind: driver.Unavailable, Err: ctx.Err()}
}

// withTimeout polls, and retries once after a timeout because the next connection may work.
func (poll Look) withTimeout(ctx context.Context) (st lease.Standing, again time.Duration, err error) {
	for range 2 {
		limited, cancel := context.WithTimeout(ctx, pollTimeout)
		st, again, err = poll(limited)
		timedOut := err != nil && elapsed.CatchUp(limited)
		cancel()
		if !timedOut || ctx.Err() != nil {
			break
		}
	}
	return st, again, err
}

func (l *List) pollsPeriodically(w *waiter) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	return !l.OneLooks || l.names[w.name][0] == w
}

func (l *List) register(w *waiter) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.names == nil {
		l.names, l.claims = make(map[string][]*waiter), make(map[string][]*waiter)
	}
	l.names[w.name] = append(l.names[w.name], w)
	l.claims[w.id] = append(l.claims[w.id], w)
}

func (l *List) unregister(w *waiter) {
	l.mu.Lock()
	defer l.mu.Unlock()

	wasFirst := l.names[w.name][0] == w
	remove(l.names, w.name, w)
	remove(l.claims, w.id, w)
	if l.OneLooks && wasFirst {
		l.wakeFirstLocked(w.name)
	}
}

func remove(from map[string][]*waiter, key string, w *waiter) {
	i := slices.Index(from[key], w)
	from[key] = slices.Delete(from[key], i, i+1)
	if len(from[key]) == 0 {
		delete(from, key)
	}
}

func wake(waiters []*waiter) {
	for _, w := range waiters {
		select {
		case w.wake <- struct{}{}:
		default:
		}
	}
}

// Wake makes the claim's waiters poll.
func (l *List) Wake(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	wake(l.claims[id])
}

// WakeName makes all waiters of the name poll.
func (l *List) WakeName(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	wake(l.names[name])
}

// WakeFirst makes the first waiter of the name poll. It is meant for use with OneLooks.
func (l *List) WakeFirst(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.wakeFirstLocked(name)
}

func (l *List) wakeFirstLocked(name string) {
	waiters := l.names[name]
	wake(waiters[:min(1, len(waiters))])
}

// WakeAll makes all waiters poll. Call it when notifications may have been lost.
func (l *List) WakeAll() {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, waiters := range l.names {
		wake(waiters)
	}
}

// Compare wakes only those waiters of the name whose standing in q differs from the one they have
// seen, so that a release does not wake the whole queue.
func (l *List) Compare(name string, q *lease.Queue) {
	l.mu.Lock()
	defer l.mu.Unlock()

	waiters, seal := l.names[name], q.Seal()
	if len(waiters) == 0 {
		return
	}
	gone := revOf(lease.Standing{State: lease.Gone, Seal: seal})
	for _, w := range waiters {
		w.found = gone
	}
	for _, e := range q.Claims {
		st := lease.Standing{State: lease.Waiting, Ticket: e.Ticket, Seal: seal}
		if e.Held() {
			st.State = lease.Held
		}
		for _, w := range l.claims[e.ID] {
			w.found = revOf(st)
		}
	}
	for i, w := range waiters {
		if w.found != w.rev {
			wake(waiters[i : i+1])
		}
	}
}

// Names returns the names that have waiters.
func (l *List) Names() []string {
	l.mu.Lock()
	defer l.mu.Unlock()

	return slices.Collect(maps.Keys(l.names))
}

// Dated sets Asked and Rev in the response to a request that was sent at asked. Rev is a hash of
// the state that matters to a waiter, so the store needs no counter, and a reverted change does not
// count as a change.
func Dated(st lease.Standing, asked lease.Instant) lease.Standing {
	st.Asked, st.Rev = asked, revOf(st)
	return st
}

var seed = maphash.MakeSeed()

// revOf never returns 0, so Wait with revision 0 returns after the first poll.
func revOf(st lease.Standing) uint64 {
	st.Seal.For = min(st.Seal.For, 1) // ignore the remaining time
	return maphash.Comparable(seed, struct {
		lease.State
		Ticket uint64
		Seal   lease.Seal
	}{State: st.State, Ticket: st.Ticket, Seal: st.Seal}) | 1
}
