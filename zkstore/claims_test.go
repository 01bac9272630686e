package zkstore

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// The claim is resumed by a session that its first Store has never seen.
func TestResumedClaimOutlivesItsFirstLease(t *testing.T) {
	f := newFixture(t)
	first, second, c := f.open(), f.open(), claim(longTTL)
	held := mustJoin(t, first, c, lease.Held)
	check(t, renew(testContext(t), second, c, held).Err)
	version := f.version(f.Path("n"))

	first.mu.Lock()
	first.workers["n"].claims[c.ID] = ownClaim{ttl: c.TTL, expires: elapsed.Now()}
	first.workers["n"].schedule()
	first.mu.Unlock()
	servertest.Eventually(t, servertest.Patience, "the first Store to unbind the claim", func() bool {
		return f.version(f.Path("n")) > version
	})
	next := claim(longTTL)
	st := mustJoin(t, first, next, lease.Waiting)
	exit(second)
	awaitLock(t, first, next, st)
}

func TestWaiterKeepsItsPlaceUnderSeal(t *testing.T) {
	f := newFixture(t)
	a, b, holder, waiter := f.open(), f.open(), claim(longTTL), claim(shortTTL)
	mustJoin(t, a, holder, lease.Held)
	queued := mustJoin(t, b, waiter, lease.Waiting)
	_, err := a.Leave(testContext(t), "n", holder.ID, 0, lease.Seal{For: longTTL})
	check(t, err)
	time.Sleep(2 * waiter.TTL) // the seal outlasts the TTL
	if st := mustJoin(t, b, waiter, lease.Waiting); st.Ticket != queued.Ticket {
		t.Errorf("ticket = %d, want %d", st.Ticket, queued.Ticket)
	}
}

func TestUnnoticedGrantExpires(t *testing.T) {
	f := newFixture(t)
	a, holder, last := f.open(), claim(longTTL), claim(longTTL)
	mustJoin(t, a, holder, lease.Held)
	mustJoin(t, f.open(), claim(minTTL), lease.Waiting)
	mustJoin(t, a, claim(minTTL), lease.Waiting)
	st := mustJoin(t, a, last, lease.Waiting)
	mustLeave(t, a, holder, lease.Held)
	awaitLock(t, a, last, st)
}

func TestClaimExpiresAfterItsCallerGaveUp(t *testing.T) {
	f := newFixture(t)
	s, c := f.open(), claim(minTTL)
	ctx, cancel := context.WithCancel(t.Context())
	canceled, cancelNow := context.WithCancel(t.Context())
	cancelNow()
	failed := make(chan error, 1)
	delayWrite(t, s, c.ID, func() {
		st, err := s.Join(ctx, "n", c)
		if st.NoEffect {
			t.Error("a join in flight reports no effect")
		}
		failed <- err
	}, func() {
		if st, err := s.Join(canceled, "n", claim(minTTL)); err == nil || !st.NoEffect {
			t.Errorf("a join that was never sent returned %v with NoEffect %t", err, st.NoEffect)
		}
		cancel()
		if err := <-failed; !errors.Is(err, context.Canceled) || driver.Crowded(err) {
			t.Errorf("Join = %v, want it canceled in flight", err)
		}
	})
	observer := f.open()
	servertest.Eventually(t, servertest.Patience, "the claim to be written and removed", func() bool {
		q := inspect(t, observer)
		return q.Last != 0 && !q.Used()
	})
}

// The update that follows the grant's notification conflicts, and its caller gives up.
func TestUnnoticedGrantExpiresAfterAbandonedUpdate(t *testing.T) {
	f := newFixture(t)
	other, s, holder, last := f.open(), f.open(), claim(longTTL), claim(longTTL)
	mustJoin(t, other, holder, lease.Held)
	mustJoin(t, s, claim(minTTL), lease.Waiting)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	attempts := make(chan chan struct{})
	s.submit("n", &request{ctx: ctx, apply: func(u *update) (lease.Standing, error) {
		resume := make(chan struct{})
		attempts <- resume
		<-resume
		return u.join(claim(longTTL))
	}})

	resume := <-attempts
	mustLeave(t, other, holder, lease.Held)
	servertest.Eventually(t, servertest.Patience, "the notification", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.workers["n"].recheck != lease.Never
	})
	close(resume)

	resume = <-attempts
	st := mustJoin(t, other, last, lease.Waiting)
	cancel()
	close(resume)
	awaitLock(t, other, last, st)
}
