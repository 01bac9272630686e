package redisstore

import (
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/relay"
	"github.com/redlatch/redlatch/lease"
)

// A holds, B polls and is stopped, C is told of releases. A releases: the name is kept
// for B, whom nobody can tell, but no longer than a lease of B's would last, and C must
// learn that it has to look, long before A's lease would have ended.
func TestAPollerThatStopsCostsNoMoreThanItsLease(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b, c := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{Poll: true}), newStore(t, server.Addr(), Options{})
	holder, next := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	for range 3 { // one turn a process, not one a claim
		join(t, b, "n", claim(500*time.Millisecond), lease.Waiting)
	}
	st := join(t, c, "n", next, lease.Waiting)
	leave(t, a, "n", holder.ID)
	pass(t, server, 501*time.Millisecond) // and no more
	gets(t, c, "n", next, st)
}

// The same with a process that is alive and polls for another claim: that does not
// reserve the name for one that it has forgotten.
func TestAForgottenClaimOfAPollerIsNotReservedByAnother(t *testing.T) {
	t.Parallel()
	server := serveInTime(t)
	a, b, c := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{Poll: true}), newStore(t, server.Addr(), Options{})
	holder, alive, next := claim(long), claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	join(t, b, "n", claim(500*time.Millisecond), lease.Waiting) // nobody waits for it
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

// A claim was queued while its process could not be told anything, and now it can. It
// is told, also if the process does not know that the server takes it for a poller.
func TestAPollerWhoseProcessIsSubscribedByNowIsHandedTheLock(t *testing.T) {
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
	eventually(t, "the subscription", func() bool { return b.inbox.subscription().id != 0 })
	leave(t, a, "n", holder.ID)
	if v, _ := mustDo(t, server, "GET", "lock:n").(string); !strings.HasPrefix(v, c.ID) {
		t.Errorf("after the release the key has %q, want the claim that waits", v)
	}
}

// All claims are asked to look while a call of one of them is on its way: its answer is
// from before, and must not put the look off.
func TestAnAnswerDoesNotPutOffALookThatWasAskedForMeanwhile(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, c := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	join(t, b, "n", c, lease.Waiting)
	k, sub := b.book.Claim("n", c.ID), b.inbox.subscription()
	asked, r, err := b.sendJoin(t.Context(), k, c, sub)
	if err != nil {
		t.Fatal(err)
	}
	b.inbox.lookEverywhere()
	if _, err := b.heard(t.Context(), k, c, asked, r, sub); err != nil {
		t.Fatal(err)
	}
	if _, due, _ := b.check(k); due.Sub(elapsed.Now()) > 3*time.Second {
		t.Errorf("it looks in %v", due.Sub(elapsed.Now()))
	}
}

// The last one who waited has gone, and the subscription ends while the answer to the next one's join is on its way.
func TestAClaimIsNotQueuedWithoutASubscription(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	b.inbox.idle = time.Millisecond
	join(t, a, "n", claim(long), lease.Held)
	c := claim(long)
	k, _ := b.enroll("n", c)
	k, sub := k, b.inbox.open(t.Context())
	asked, r, err := b.sendJoin(t.Context(), k, c, sub)
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the end of the subscription", func() bool { return b.inbox.subscription().id == 0 })
	if _, err := b.heard(t.Context(), k, c, asked, r, sub); err != nil {
		t.Fatal(err)
	}
	eventually(t, "another one", func() bool { return b.inbox.subscription().id > sub.id })
}
