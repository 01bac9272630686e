package redisstore

import (
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/lease"
)

// A holds the lock, B polls and then stops, and C is subscribed. When A releases, B gets a grant
// for at most its TTL. C must then poll, long before A's lease would have expired.
func TestAPollerThatStopsCostsNoMoreThanItsLease(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b, c := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{Poll: true}), newStore(t, server.Addr(), Options{})
	holder, next := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	for range 3 { // one grant per process, not per claim
		join(t, b, "n", claim(500*time.Millisecond), lease.Waiting)
	}
	st := join(t, c, "n", next, lease.Waiting)
	leave(t, a, "n", holder.ID)
	pass(t, server, 501*time.Millisecond) // and no more
	gets(t, c, "n", next, st)
}

// A process that polls for one claim must not keep the name reserved for another that it has
// abandoned.
func TestPollingDoesNotKeepAbandonedClaimAlive(t *testing.T) {
	t.Parallel()
	server := serveInTime(t)
	a, b, c := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{Poll: true}), newStore(t, server.Addr(), Options{})
	holder, alive, next := claim(long), claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	join(t, b, "n", claim(500*time.Millisecond), lease.Waiting) // Wait is never called
	polling := join(t, b, "n", alive, lease.Waiting)
	st := join(t, c, "n", next, lease.Waiting)
	done := make(chan struct{})
	go func() {
		defer close(done)
		gets(t, b, "n", alive, polling)
		leave(t, b, "n", alive.ID)
	}()
	leave(t, a, "n", holder.ID)
	gets(t, c, "n", next, st)
	leave(t, c, "n", next.ID)
	<-done
}

// A claim that was queued as a poller is notified if its process has subscribed since.
func TestPollerThatSubscribedGetsHandoff(t *testing.T) {
	t.Parallel()
	server := serve(t)
	r := relay.Start(t, server.Addr())
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, r.Addr(), Options{})
	holder, c := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	subscribe := r.Hold(relay.Command("subscribe"))
	if st, err := b.Join(t.Context(), "n", c); err != nil || st.State != lease.Waiting {
		t.Fatal(st.State, err)
	}
	subscribe.Release()
	eventually(t, "the subscription", func() bool { return b.subscriber.subscription().id != 0 })
	leave(t, a, "n", holder.ID)
	if v, _ := mustDo(t, server, "GET", "lock:n").(string); !strings.HasPrefix(v, c.ID) {
		t.Errorf("after the release the key has %q, want the claim that waits", v)
	}
}

// A poll is requested while a call is in flight. That call's response is older and must not
// postpone the poll.
func TestOlderResponseDoesNotPostponePoll(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, c := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	join(t, b, "n", c, lease.Waiting)
	k, sub := b.book.Claim("n", c.ID), b.subscriber.subscription()
	asked, r, err := b.sendJoin(t.Context(), k, c, sub)
	if err != nil {
		t.Fatal(err)
	}
	b.subscriber.pollAll()
	if _, err := b.handleJoinReply(t.Context(), k, c, asked, r, sub); err != nil {
		t.Fatal(err)
	}
	if _, due, _ := b.check(k); due.Sub(elapsed.Now()) > 3*time.Second {
		t.Errorf("next poll in %v", due.Sub(elapsed.Now()))
	}
}

// The idle subscription ends while the response to a new waiter's join is in flight.
func TestAClaimIsNotQueuedWithoutASubscription(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	b.subscriber.idle = time.Millisecond
	join(t, a, "n", claim(long), lease.Held)
	c := claim(long)
	k, _, _ := b.enroll("n", c)
	k, sub := k, b.subscriber.open(t.Context())
	asked, r, err := b.sendJoin(t.Context(), k, c, sub)
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the end of the subscription", func() bool { return b.subscriber.subscription().id == 0 })
	if _, err := b.handleJoinReply(t.Context(), k, c, asked, r, sub); err != nil {
		t.Fatal(err)
	}
	eventually(t, "another one", func() bool { return b.subscriber.subscription().id > sub.id })
}
