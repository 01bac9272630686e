package quorum_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/once"
	"github.com/redlatch/redlatch/quorum"
)

func TestInvalidConfigurationIsRejected(t *testing.T) {
	m := func(name string) quorum.Member { return quorum.Member{Name: name, Store: memstore.New()} }
	for what, c := range map[string]struct {
		members []quorum.Member
		o       quorum.Options
		want    string
	}{
		"two":           {[]quorum.Member{m("a"), m("b")}, quorum.Options{}, "a quorum of 2"},
		"none":          {nil, quorum.Options{}, "a quorum of 0"},
		"a name twice":  {[]quorum.Member{m("a"), m("b"), m("a")}, quorum.Options{}, "a is listed twice"},
		"negative time": {[]quorum.Member{m("a"), m("b"), m("c")}, quorum.Options{NodeTimeout: -1}, "negative"},
	} {
		if _, err := quorum.New(c.members, c.o); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want an error containing %q", what, err, c.want)
		}
	}
}

func TestOneServerHasOneVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		nodes[2].now = nodes[0].now
		s := newQuorum(t, nodes)
		// The duplicate responds only after two distinct servers have formed a majority.
		nodes[2].late = 5 * time.Millisecond
		_, err := s.Join(t.Context(), "x", lease.Claim{ID: lease.NewID(), TTL: time.Second, NoWait: true})
		var f *driver.Fault
		if !errors.As(err, &f) || f.Kind != driver.Refused || !strings.Contains(err.Error(), "are the same server") {
			t.Errorf("Join with a duplicate server: %v", err)
		}
		time.Sleep(time.Second / 2)
		for i, n := range nodes {
			if n.holds(t, "x") != 0 {
				t.Errorf("server %d still has the rejected claim", i)
			}
		}
	})
}

func TestCheckReportsADuplicateServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		if err := newQuorum(t, nodes).Check(t.Context()); err != nil {
			t.Errorf("Check of distinct servers: %v", err)
		}
		nodes[2] = nodes[0]
		if err := newQuorum(t, nodes).Check(t.Context()); err == nil || !strings.Contains(err.Error(), "are the same server") {
			t.Errorf("Check with a duplicate server: %v", err)
		}
	})
}

// An address starts to refer to another member's server.
func TestDuplicateServerIsDetectedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		l := locker(t, nodes)
		held, err := l.Lock(t.Context(), "x", redlatch.Options{})
		if err != nil {
			t.Fatal(err)
		}
		if err := held.Unlock(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		nodes[2].set(func(n *node) { n.now = nodes[0].now })
		nodes[1].set(func(n *node) { n.state = refuses }) // both remaining votes are from one server
		if held, err := l.TryLock(t.Context(), "x", redlatch.Options{}); err == nil || !strings.Contains(err.Error(), "are the same server") {
			t.Errorf("locked by one server with two addresses: %v, %v", held, err)
		}
	})
}

func TestTTLAboveLimitIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := locker(t, cluster(3))
		_, err := l.TryLock(t.Context(), "x", redlatch.Options{TTL: quorum.DefaultLongestTTL + 1})
		if !errors.Is(err, redlatch.ErrUnsupported) || !strings.Contains(err.Error(), "the quorum's limit of 1m0s") {
			t.Errorf("%v", err)
		}
	})
}

func TestMarkOutlastsLongestTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := locker(t, cluster(3))
		for i, want := range []bool{true, false, true} {
			if first, err := once.Mark(t.Context(), l, "x", once.Every(time.Hour)); first != want || err != nil {
				t.Errorf("after %d minutes: Mark = %v, %v; want %v", 40*i, first, err, want)
			}
			time.Sleep(40 * time.Minute)
		}
	})
}

// The renewal must not be sent, because a restarted server would vote again before that lease
// expired.
func TestRenewalAboveLimitIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		held, err := locker(t, nodes).TryLock(t.Context(), "x", redlatch.Options{})
		if err != nil {
			t.Fatal(err)
		}
		if err := held.Renew(t.Context(), time.Hour); !errors.Is(err, redlatch.ErrUnsupported) {
			t.Errorf("renewed for an hour: %v", err)
		}
		synctest.Wait()
		for i, n := range nodes {
			q, err := n.Inspect(t.Context(), "x")
			if err != nil {
				t.Fatal(err)
			}
			if left := q.Claims[0].Expires.Sub(q.Now); left > quorum.DefaultLongestTTL {
				t.Errorf("server %d has a lease of %v", i, left)
			}
		}
		time.Sleep(5 * time.Minute)
		if err := held.Unlock(); err != nil {
			t.Errorf("automatic renewal did not continue: %v", err)
		}
	})
}

// A quorum of three tolerates one recently started server, but not two.
func TestRecentlyStartedServerDoesNotVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		l := locker(t, nodes)
		nodes[0].young = true
		held, err := l.TryLock(t.Context(), "x", redlatch.Options{})
		if err != nil {
			t.Fatalf("one of three just started: %v", err)
		}
		if err := held.Unlock(); err != nil {
			t.Fatal(err)
		}
		nodes[1].set(func(n *node) { n.young = true })
		_, err = l.TryLock(t.Context(), "x", redlatch.Options{})
		if !errors.Is(err, redlatch.ErrUnavailable) || !strings.Contains(err.Error(), "locks become available in") {
			t.Errorf("two of three just started: %v", err)
		}
		time.Sleep(time.Second)
		for i, n := range nodes {
			if n.holds(t, "x") != 0 {
				t.Errorf("server %d still has the grant of a failed round", i)
			}
		}
	})
}

// fakeIdentity is a server that reports the given Node.
type fakeIdentity struct {
	driver.Store
	node *lease.Node
}

func (s fakeIdentity) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	st, err := s.Store.Join(ctx, name, c)
	st.Node = *s.node
	return st, err
}

// A server's reported uptime changes when its wall clock is set.
func TestServerAgeIgnoresClockSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var nodes []*lease.Node
		var members []quorum.Member
		for _, name := range []string{"a", "b", "c"} {
			n := &lease.Node{ID: name + "1", Uptime: time.Second}
			nodes = append(nodes, n)
			members = append(members, quorum.Member{Name: name, Store: fakeIdentity{memstore.New(), n}})
		}
		s, err := quorum.New(members, quorum.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		votes := func(when string, want bool) {
			t.Helper()
			c := lease.Claim{ID: lease.NewID(), TTL: time.Minute, NoWait: true}
			st, err := s.Join(t.Context(), "x", c)
			if got := err == nil && st.State == lease.Held; got != want {
				t.Errorf("%s: acquired = %v (%v), want %v", when, got, err, want)
			}
			_, _ = s.Leave(t.Context(), "x", c.ID, 0, lease.Seal{})
			synctest.Wait()
		}
		report := func(run string, uptime time.Duration) {
			for i, n := range nodes {
				*n = lease.Node{ID: members[i].Name + run, Uptime: uptime}
			}
		}
		votes("they have just started", false)
		time.Sleep(10 * time.Second)
		report("1", time.Hour)
		votes("their clocks were set ahead", false)
		time.Sleep(time.Minute)
		votes("a minute later", true)
		report("1", 0)
		votes("their clocks were set back", true)
		time.Sleep(10 * time.Second)
		report("2", time.Hour)
		votes("restarted with an inflated uptime", false)
		time.Sleep(time.Minute)
		votes("a minute later", true)
		report("", 0)
		votes("no server IDs", false)
	})
}

// One server of five hangs and one is down. The only delay is the initial check for duplicates.
func TestFailedMinorityAddsNoLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(5)
		nodes[0].state, nodes[3].state = hangs, refuses
		l := locker(t, nodes)
		for i := range 20 {
			began := time.Now()
			held, err := l.Lock(t.Context(), "x", redlatch.Options{})
			if err != nil {
				t.Fatal(err)
			}
			if err := held.Unlock(); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); took > 50*time.Millisecond || took != 0 && i > 0 {
				t.Errorf("acquisition %d took %v", i, took)
			}
		}
	})
}

func TestHungServerIsSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		nodes[0].state = hangs
		l := locker(t, nodes)
		calls := func() int {
			for range 100 {
				held, err := l.Lock(t.Context(), "x", redlatch.Options{})
				if err != nil {
					t.Fatal(err)
				}
				_ = held.Unlock()
				time.Sleep(20 * time.Millisecond)
			}
			nodes[0].mu.Lock()
			defer nodes[0].mu.Unlock()

			return nodes[0].calls
		}
		before := calls()
		time.Sleep(lease.InnerTimeout)
		if n := calls() - before; n > 10 {
			t.Errorf("a server that hangs was called %d times for 100 locks in 2 s", n)
		}
	})
}

// A caller's short deadline must not open the circuit breaker of a distant server.
func TestCallerDeadlineDoesNotOpenBreaker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		nodes[0].late = 100 * time.Millisecond
		l := locker(t, nodes)
		for range 5 {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			if _, err := l.Inspect(ctx, "x"); err != nil {
				t.Fatal(err)
			}
			cancel()
		}
		before := nodes[0].calls
		held, err := l.Lock(t.Context(), "x", redlatch.Options{})
		if err != nil {
			t.Fatal(err)
		}
		nodes[0].mu.Lock()
		if nodes[0].calls == before {
			t.Error("the server was skipped")
		}
		nodes[0].mu.Unlock()
		_ = held.Unlock()
	})
}

// The rollback includes grants that arrive late.
func TestFailedRoundIsRolledBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(5)
		claimOn(t, time.Hour, nodes[:3]...)
		nodes[4].late = 100 * time.Millisecond
		s := newQuorum(t, nodes)
		st, err := s.Join(t.Context(), "x", lease.Claim{ID: lease.NewID(), TTL: 10 * time.Second, NoWait: true})
		if err != nil || st.State != lease.Busy || st.Holder == nil {
			t.Fatalf("%v, held by %v, error %v; want busy", st.State, st.Holder, err)
		}
		time.Sleep(time.Second)
		for i, n := range nodes[3:] {
			if n.holds(t, "x") != 0 {
				t.Errorf("server %d still has the grant of a failed round", 3+i)
			}
		}
	})
}

// One server applies the join after the attempt has timed out, and another is down.
func TestFailedAttemptDoesNotBlockTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		const delay = 10 * time.Second
		nodes[0].late = delay
		nodes[1].state = refuses
		l := locker(t, nodes)
		if _, err := l.TryLock(t.Context(), "x", redlatch.Options{TTL: 30 * time.Second}); !errors.Is(err, redlatch.ErrUnavailable) {
			t.Fatalf("TryLock without a majority = %v, want ErrUnavailable", err)
		}
		nodes[0].set(func(n *node) { n.late = 0 })
		time.Sleep(delay)
		if _, err := l.TryLock(t.Context(), "x", redlatch.Options{}); err != nil {
			t.Errorf("TryLock with both remaining servers: %v", err)
		}
	})
}

func TestWaitDoesNotShortenTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl, wait = 30 * time.Second, 8 * time.Second
		nodes := cluster(3)
		first, err := locker(t, nodes).Lock(t.Context(), "x", redlatch.Options{TTL: ttl})
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(wait, func() { _ = first.Unlock() })
		next, err := locker(t, nodes).Lock(t.Context(), "x", redlatch.Options{TTL: ttl})
		if err != nil {
			t.Fatal(err)
		}
		if trust, want := time.Until(next.Until()), ttl-lease.Drift(ttl); trust != want {
			t.Errorf("after a wait of %v the hold is trusted for %v, want %v", wait, trust, want)
		}
	})
}

func TestJoinAfterLeaveIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		nodes[2].late = 2 * time.Second
		l := locker(t, nodes)
		held, err := l.Lock(t.Context(), "x", redlatch.Options{TTL: 30 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		nodes[2].set(func(n *node) { n.late = 0 }) // the leave overtakes it
		if err := held.Unlock(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		if n := nodes[2].holds(t, "x"); n != 0 {
			t.Error("the late join left an orphaned lock")
		}
	})
}

// A server that hangs during the release receives it after recovering.
func TestReleaseIsRetriedInBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		l := locker(t, nodes)
		held, err := l.Lock(t.Context(), "x", redlatch.Options{})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		nodes[1].set(func(n *node) { n.state = hangs })
		if err := held.Unlock(); err != nil {
			t.Fatalf("a release that a majority has acknowledged: %v", err)
		}
		time.Sleep(3 * time.Second)
		if nodes[1].holds(t, "x") != 1 {
			t.Fatal("setup: the hung server does not have the lock")
		}
		nodes[1].set(func(n *node) { n.state = up })
		time.Sleep(lease.InnerTimeout)
		if nodes[1].holds(t, "x") != 0 {
			t.Error("the server still has the lock after recovering")
		}
	})
}

func TestReleaseWithoutMajorityFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		l := locker(t, nodes)
		held, err := l.Lock(t.Context(), "x", redlatch.Options{})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		for _, n := range nodes[:2] {
			n.set(func(n *node) { n.state = refuses })
		}
		err = held.Unlock()
		if !errors.Is(err, redlatch.ErrUnavailable) || !strings.Contains(err.Error(), "no quorum, 2 of 3 servers") {
			t.Errorf("released at one of three servers: %v", err)
		}
	})
}

// A majority must store the seal, not just respond to the release.
func TestSealRequiresMajority(t *testing.T) {
	for _, back := range []time.Duration{time.Second, 15 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			nodes := cluster(5)
			set := func(state nodeState, which ...int) {
				for _, i := range which {
					nodes[i].set(func(n *node) { n.state = state })
				}
			}
			set(refuses, 3, 4)
			held, err := locker(t, nodes).Lock(t.Context(), "x", redlatch.Options{TTL: 10 * time.Second})
			if err != nil {
				t.Fatal(err)
			}
			set(refuses, 0)
			set(up, 3, 4)
			time.AfterFunc(back, func() { set(up, 0) })
			err = held.Seal(time.Hour, "done")
			time.Sleep(20 * time.Second)
			_, closed := locker(t, nodes).TryLock(t.Context(), "x", redlatch.Options{})
			if (err == nil) != errors.Is(closed, redlatch.ErrSealed) || (err == nil) != (back < 10*time.Second) {
				t.Errorf("server recovered after %v: Seal = %v, next TryLock = %v", back, err, closed)
			}
		})
	}
}

// mustBeOpen acquires and releases the lock x.
func mustBeOpen(t *testing.T, nodes []*node, why string) {
	t.Helper()
	held, err := locker(t, nodes).TryLock(t.Context(), "x", redlatch.Options{})
	if err != nil {
		t.Fatalf("%s: %v", why, err)
	}
	if err := held.Unlock(); err != nil {
		t.Error(err)
	}
}

// Only one server receives the seal before the lease expires.
func TestMinoritySealHasNoEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		held, err := locker(t, nodes).Lock(t.Context(), "x", redlatch.Options{TTL: 300 * time.Millisecond})
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range nodes[1:] {
			n.set(func(n *node) { n.state = refuses })
			time.AfterFunc(600*time.Millisecond, func() { n.set(func(n *node) { n.state = up }) })
		}
		if err := held.Seal(time.Hour, "done"); !errors.Is(err, redlatch.ErrLost) {
			t.Errorf("the error is %v, want ErrLost", err)
		}
		mustBeOpen(t, nodes, "the lock is sealed")
	})
}

// A seal that is retried after an outage must still expire at its original time.
func TestDelayedSealKeepsItsExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		held, err := locker(t, nodes).Lock(t.Context(), "x", redlatch.Options{TTL: 30 * time.Second, HoldAtLeast: 8 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		nodes[2].set(func(n *node) { n.state = refuses })
		if err := held.Unlock(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(6 * time.Second)
		nodes[2].set(func(n *node) { n.state = up })
		time.Sleep(3 * time.Second)
		nodes[0].set(func(n *node) { n.state = refuses }) // make the recovered server necessary
		mustBeOpen(t, nodes, "9s after a seal of 8s")
	})
}

// All HoldAtLeast seals are identical except for their duration.
func TestShorterSealDoesNotSatisfyHoldAtLeast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes, others := cluster(3), cluster(3)
		for i, n := range nodes {
			others[i].now = n.now
		}
		held, err := locker(t, nodes).Lock(t.Context(), "x", redlatch.Options{TTL: time.Second, HoldAtLeast: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range nodes {
			n.set(func(n *node) { n.state = refuses })
			time.AfterFunc(2*time.Second, func() { n.set(func(n *node) { n.state = up }) })
		}
		time.AfterFunc(1500*time.Millisecond, func() {
			other, err := locker(t, others).TryLock(t.Context(), "x", redlatch.Options{HoldAtLeast: 10 * time.Second})
			if err != nil {
				t.Error(err)
				return
			}
			if err := other.Unlock(); err != nil {
				t.Error(err)
			}
		})
		if err := held.Unlock(); !errors.Is(err, redlatch.ErrLost) {
			t.Errorf("the error is %v, want ErrLost", err)
		}
	})
}

// The lock is acquired while one server is down. That server recovers and another fails. The lock
// cannot be acquired, so it must not be reported as free.
func TestInspectShowsPossibleHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		nodes[2].set(func(n *node) { n.state = refuses })
		s, observer := newQuorum(t, nodes), newQuorum(t, nodes)
		st, err := s.Join(t.Context(), "x", lease.Claim{ID: lease.NewID(), TTL: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		nodes[2].set(func(n *node) { n.state = up })
		for _, state := range []nodeState{refuses, hangs, up} {
			nodes[1].set(func(n *node) { n.state = state })
			q, err := observer.Inspect(t.Context(), "x")
			if h := q.Holders(); err != nil || len(h) != 1 || h[0].Ticket != st.Ticket {
				t.Errorf("one server is in state %d: the holders are %v, %v, want the one with fence %d", state, h, err, st.Ticket)
			}
		}
	})
}

// A hold survives data loss on a minority and is restored there, so it can survive the next one. It
// is lost if a majority loses it at the same time.
func TestHoldSurvivesMinorityDataLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		l := locker(t, nodes)
		held, err := l.Lock(t.Context(), "x", redlatch.Options{TTL: 6 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		nodes[0].wipe()
		time.Sleep(20 * time.Second)
		if !held.Valid() {
			t.Fatalf("lost after data loss on one server: %v", context.Cause(held.Context()))
		}
		nodes[1].wipe()
		time.Sleep(5 * time.Second)
		for i, n := range nodes {
			if n.holds(t, "x") != 1 {
				t.Errorf("the hold was not restored on server %d", i)
			}
		}
		if !held.Valid() {
			t.Fatalf("lost after data loss on one server at a time: %v", context.Cause(held.Context()))
		}
		nodes[0].wipe()
		nodes[1].wipe()
		time.Sleep(3 * time.Second) // the next renewal
		var lost *redlatch.LostError
		if !errors.As(context.Cause(held.Context()), &lost) || lost.Loss.Why != lease.Vanished {
			t.Errorf("after data loss on two servers: %v, want lost", context.Cause(held.Context()))
		}
		time.Sleep(time.Second)
		if nodes[2].holds(t, "x") != 0 {
			t.Error("the last server still has the lost lock")
		}
	})
}

// A renewal that only checks the hold may have a short TTL. The restored lease must match the
// others.
func TestRestoredLeaseMatchesOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		s := newQuorum(t, nodes)
		c := lease.Claim{ID: lease.NewID(), TTL: 20 * time.Second, NoWait: true}
		st, err := s.Join(t.Context(), "x", c)
		if err != nil || st.State != lease.Held {
			t.Fatal(st, err)
		}
		synctest.Wait()
		nodes[0].wipe()
		ref := driver.Ref{Name: "x", Token: lease.Token{ID: c.ID, Ticket: st.Ticket}, TTL: 10 * time.Millisecond}
		for range 2 { // the wiped server may respond after the vote is decided
			if out := s.Renew(t.Context(), []driver.Ref{ref})[0]; out.State != lease.Held {
				t.Fatal(out)
			}
			synctest.Wait()
		}
		time.Sleep(19 * time.Second)
		if nodes[0].holds(t, "x") != 1 {
			t.Error("the restored lease expired before the others")
		}
	})
}

// The claim receives a new ticket, and the cleanup of its lost hold does not remove the new one.
func TestLostClaimCanRejoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		s := newQuorum(t, nodes)
		c := lease.Claim{ID: lease.NewID(), TTL: 30 * time.Second, NoWait: true}
		first, err := s.Join(t.Context(), "x", c)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		nodes[0].wipe()
		nodes[1].wipe()
		second, err := s.Join(t.Context(), "x", c)
		if err != nil || second.State != lease.Held || second.Ticket <= first.Ticket {
			t.Fatalf("%v with ticket %d after %d, error %v", second.State, second.Ticket, first.Ticket, err)
		}
		time.Sleep(5 * time.Second)
		q, err := s.Inspect(t.Context(), "x")
		if err != nil || len(q.Holders()) != 1 || q.Holders()[0].ID != c.ID || q.Holders()[0].Ticket != second.Ticket {
			t.Errorf("held by %v, error %v", q.Holders(), err)
		}
	})
}

// A failed renewal does not shorten the previous lease.
func TestFailedRenewalKeepsPreviousLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(5)
		l := locker(t, nodes)
		held, err := l.Lock(t.Context(), "x", redlatch.Options{TTL: 10 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		synctest.Wait()
		for _, n := range nodes[:3] {
			n.set(func(n *node) { n.state = hangs })
		}
		time.Sleep(8 * time.Second)
		if !held.Valid() {
			t.Fatalf("lost before the lease expired: %v", context.Cause(held.Context()))
		}
		nodes[0].set(func(n *node) { n.state = up })
		time.Sleep(8 * time.Second)
		if !held.Valid() {
			t.Fatalf("lost although a majority recovered: %v", context.Cause(held.Context()))
		}
		nodes[0].set(func(n *node) { n.state = hangs })
		<-held.Context().Done()
		var lost *redlatch.LostError
		if !errors.As(context.Cause(held.Context()), &lost) || lost.Loss.Why != lease.Unreachable {
			t.Errorf("%v, want lost as unreachable", context.Cause(held.Context()))
		}
		if took := time.Since(began); took > 27*time.Second {
			t.Errorf("trusted for %v", took)
		}
	})
}

// If the servers' counters exceed the proposal, a second round settles a higher fence. Another
// process can resume the hold with it.
func TestSecondRoundRaisesFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		before := ahead(t, nodes[:2], "x")
		nodes[2].state = refuses // so that no two have the same ticket
		s := newQuorum(t, nodes)
		l, err := redlatch.New(s, redlatch.Config{KeepOnClose: true})
		if err != nil {
			t.Fatal(err)
		}
		held, err := l.Lock(t.Context(), "x", redlatch.Options{})
		if err != nil {
			t.Fatal(err)
		}
		if held.Fence() <= before {
			t.Errorf("fence %d, want more than %d", held.Fence(), before)
		}
		if s.Stats().SecondRounds != 1 {
			t.Errorf("%+v, want one second round", s.Stats())
		}
		q, err := l.Inspect(t.Context(), "x")
		if err != nil || len(q.Holders()) != 1 || q.Holders()[0].Ticket != held.Fence() {
			t.Errorf("seen as %+v, error %v; want it held with fence %d", q.Holders(), err, held.Fence())
		}
		if err := l.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		other := locker(t, nodes)
		again, err := other.Resume(t.Context(), "x", held.Token(), redlatch.Options{})
		if err != nil {
			t.Fatalf("resumed elsewhere: %v", err)
		}
		if again.Fence() != held.Fence() {
			t.Errorf("resumed with fence %d, it was %d", again.Fence(), held.Fence())
		}
		time.Sleep(time.Minute)
		if !again.Valid() {
			t.Errorf("not renewed: %v", context.Cause(again.Context()))
		}
		if err := again.Unlock(); err != nil {
			t.Error(err)
		}
		next, err := other.Lock(t.Context(), "x", redlatch.Options{})
		if err != nil || next.Fence() <= held.Fence() {
			t.Errorf("the next fence after %d is %v, error %v", held.Fence(), next, err)
		}
	})
}

// The leases expire during the second round, although the lock is free and a majority responds. The
// next attempt proposes a fence that needs no second round.
func TestLeaseExpiryInSecondRoundIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		ahead(t, nodes[:2], "x")
		nodes[2].state = refuses
		s := newQuorum(t, nodes)
		for _, n := range nodes {
			n.late = 80 * time.Millisecond
		}
		st, err := s.Join(t.Context(), "x", lease.Claim{ID: lease.NewID(), TTL: 60 * time.Millisecond, NoWait: true})
		if err != nil || st.State != lease.Held {
			t.Errorf("%v, %v; want it held", st.State, err)
		}
	})
}

// ahead sets each server's counter to a different value an hour ahead, and returns the highest.
func ahead(t *testing.T, nodes []*node, name string) (highest uint64) {
	t.Helper()
	far := uint64(time.Now().Add(time.Hour).UnixMicro())
	for i, n := range nodes {
		highest = far + uint64(i)
		c := lease.Claim{ID: lease.NewID(), TTL: time.Second, Fence: highest}
		if _, err := n.now.Join(t.Context(), name, c); err != nil {
			t.Fatal(err)
		}
		if _, err := n.now.Leave(t.Context(), name, c.ID, 0, lease.Seal{}); err != nil {
			t.Fatal(err)
		}
	}
	return highest
}

func TestContentionWithServerFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const hold, duration = 50 * time.Millisecond, time.Minute
		turns := contend(t, cluster(5), 3*time.Second, hold, duration)
		if held := time.Duration(turns) * hold; held < duration/10 {
			t.Errorf("the lock was held for only %v of %v", held, duration)
		}
		t.Logf("%d acquisitions", turns)
	})
}

// If failures move faster than a split vote ends, its rollbacks miss their servers. The grants that
// remain split later votes, so progress is certain only after the servers have recovered.
func TestContentionWithFlappingServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(5)
		contend(t, nodes, 300*time.Millisecond, 5*time.Millisecond, 10*time.Second)
		for _, n := range nodes {
			n.set(func(n *node) { n.state = up })
		}
		if _, err := locker(t, nodes).Lock(t.Context(), "x", redlatch.Options{TTL: time.Second, NoRenew: true, MaxWait: 10 * time.Second}); err != nil {
			t.Errorf("after the servers recovered: %v", err)
		}
	})
}

// contend lets four processes compete for a lock, and returns how often they acquired it. At each
// interval, one of the five servers can fail and another recovers. Holds must not overlap, and fences
// must increase.
func contend(t *testing.T, nodes []*node, interval, hold, duration time.Duration) int64 {
	t.Helper()
	stop := make(chan struct{})
	var failures sync.WaitGroup
	defer failures.Wait()
	defer close(stop)
	failures.Go(func() {
		for i := 0; ; i++ {
			nodes[i%5].set(func(n *node) { n.state = nodeState(i % 3) })
			nodes[(i+2)%5].set(func(n *node) { n.state = up })
			select {
			case <-stop:
				return
			case <-time.After(interval):
			}
		}
	})
	var holders, turns atomic.Int64
	var last atomic.Uint64
	var processes sync.WaitGroup
	for range 4 {
		l := locker(t, nodes)
		processes.Go(func() {
			for end := time.Now().Add(duration); time.Now().Before(end); {
				held, err := l.Lock(t.Context(), "x", redlatch.Options{TTL: 5 * time.Second, MaxWait: 10 * time.Second})
				if err != nil {
					time.Sleep(10 * time.Millisecond)
					continue
				}
				if now := holders.Add(1); now != 1 {
					t.Errorf("%d holders", now)
				}
				if before := last.Swap(held.Fence()); held.Fence() <= before {
					t.Errorf("fence %d after %d", held.Fence(), before)
				}
				time.Sleep(hold)
				turns.Add(1)
				holders.Add(-1)
				_ = held.Unlock()
			}
		})
	}
	processes.Wait() // there is no fairness, so a process may never acquire the lock
	return turns.Load()
}

// After one failure and one rejection, the round must wait for the third server to report ErrHeld.
func TestHeldLockIsNotReportedAsNoQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		other := locker(t, nodes)
		if _, err := other.Lock(t.Context(), "x", redlatch.Options{}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		l := locker(t, nodes)
		nodes[0].set(func(n *node) { n.state = refuses })
		nodes[2].set(func(n *node) { n.late = 50 * time.Millisecond })
		if _, err := l.TryLock(t.Context(), "x", redlatch.Options{}); !errors.Is(err, redlatch.ErrHeld) {
			t.Errorf("%v, want ErrHeld", err)
		}
	})
}

func TestFourServersNeedThree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(4)
		l := locker(t, nodes)
		claimOn(t, time.Hour, nodes[:2]...)
		if held, err := l.TryLock(t.Context(), "x", redlatch.Options{MaxWait: time.Second}); !driver.Crowded(err) {
			t.Errorf("%v, %v: two of four servers are not a majority", held, err)
		}
	})
}

// A failed round's request is delayed until a later round has acquired the lock with the same ID.
// It must not roll back that grant.
func TestStaleRoundDoesNotUndoNewGrant(t *testing.T) {
	for range 20 { // the order of the goroutines varies
		synctest.Test(t, func(t *testing.T) {
			nodes := cluster(3)
			s := newQuorum(t, nodes)
			rival := claimOn(t, time.Hour, nodes[:2]...)
			nodes[2].set(func(n *node) { n.late = 100 * time.Millisecond })
			c := lease.Claim{ID: lease.NewID(), TTL: time.Minute, NoWait: true}
			join := func(want lease.State) lease.Standing {
				t.Helper()
				st, err := s.Join(t.Context(), "x", c)
				if err != nil || st.State != want {
					t.Fatalf("joined: %v, %v, want %v", st.State, err, want)
				}
				return st
			}
			join(lease.Busy) // the third server grants after 100ms, and the rollback takes another 100ms
			join(lease.Busy) // its request to that server waits for the rollback
			time.Sleep(150 * time.Millisecond)
			nodes[2].set(func(n *node) { n.late = 0 })
			if _, err := nodes[0].now.Leave(t.Context(), "x", rival.ID, 0, lease.Seal{}); err != nil {
				t.Fatal(err)
			}
			st := join(lease.Held) // so does this one, which succeeds
			time.Sleep(time.Second)
			ref := driver.Ref{Name: "x", Token: lease.Token{ID: c.ID, Ticket: st.Ticket}, TTL: time.Minute}
			if out := s.Renew(t.Context(), []driver.Ref{ref})[0]; out.Err != nil || out.State != lease.Held {
				t.Fatalf("renewed: %v, %v", out.State, out.Err)
			}
			if _, err := s.Leave(t.Context(), "x", c.ID, 0, lease.Seal{}); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// A rejected claim joins again while its first grant is being rolled back. The second round must
// not count that grant.
func TestGrantUnderRollbackIsNotCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		s := newQuorum(t, nodes)
		rival := claimOn(t, time.Hour, nodes[:2]...)
		nodes[2].slow = 100 * time.Millisecond
		c := lease.Claim{ID: lease.NewID(), TTL: time.Minute, NoWait: true}
		if st, err := s.Join(t.Context(), "x", c); err != nil || st.State != lease.Busy {
			t.Fatalf("joined: %v, %v", st.State, err)
		}
		if _, err := nodes[0].now.Leave(t.Context(), "x", rival.ID, 0, lease.Seal{}); err != nil {
			t.Fatal(err)
		}
		st, err := s.Join(t.Context(), "x", c)
		if err != nil || st.State != lease.Held {
			t.Fatalf("joined again: %v, %v", st.State, err)
		}
		time.Sleep(time.Second)
		ref := driver.Ref{Name: "x", Token: lease.Token{ID: c.ID, Ticket: st.Ticket}, TTL: time.Minute}
		if out := s.Renew(t.Context(), []driver.Ref{ref})[0]; out.Err != nil || out.State != lease.Held {
			t.Errorf("renewed: %v, %v", out.State, out.Err)
		}
	})
}

// late is a server with slow releases.
type late struct {
	driver.Store
	by time.Duration
}

func (l late) Leave(ctx context.Context, name, id string, ticket uint64, s lease.Seal) (lease.Standing, error) {
	select {
	case <-time.After(l.by):
		return l.Store.Leave(ctx, name, id, ticket, s)
	case <-ctx.Done():
		return lease.Standing{}, &driver.Fault{Kind: driver.Unavailable, Err: ctx.Err()}
	}
}

// A process that exits right after a release must not leave its lock on the slowest server.
func TestCloseLetsReleasesArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, c := memstore.New(), memstore.New(), memstore.New()
		s, err := quorum.New([]quorum.Member{{Name: "a", Store: durable{a}}, {Name: "b", Store: durable{b}}, {Name: "c", Store: durable{late{c, 100 * time.Millisecond}}}}, quorum.Options{})
		if err != nil {
			t.Fatal(err)
		}
		claim := lease.Claim{ID: lease.NewID(), Owner: lease.Owner{Name: "o"}, TTL: time.Minute, NoWait: true}
		if st, err := s.Join(t.Context(), "x", claim); err != nil || st.State != lease.Held {
			t.Fatalf("%v, %v", st.State, err)
		}
		time.Sleep(time.Second)
		if _, err := s.Leave(t.Context(), "x", claim.ID, 0, lease.Seal{}); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("Close took %v", took)
		}
		if q, err := c.Inspect(t.Context(), "x"); err != nil || len(q.Holders()) != 0 {
			t.Errorf("the last server has %d holders, %v", len(q.Holders()), err)
		}
	})
}

func TestCloseDoesNotWaitForUnreachableServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		nodes[2].state = refuses
		s := newQuorum(t, nodes)
		c := lease.Claim{ID: lease.NewID(), TTL: time.Minute}
		if _, err := s.Join(t.Context(), "x", c); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Leave(t.Context(), "x", c.ID, 0, lease.Seal{}); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > 50*time.Millisecond {
			t.Errorf("Close took %v", took)
		}
	})
}

func TestAwayReportsHungServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		nodes[1].state = hangs
		for _, timeout := range []time.Duration{10 * time.Millisecond, 10 * time.Second} {
			s := newQuorum(t, nodes)
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			if _, err := s.Inspect(ctx, "x"); err != nil {
				t.Fatal(err)
			}
			cancel()
			if away := s.Away(); away == nil || len(away.Nodes) != 1 || away.Nodes[0].Node != "b" {
				t.Errorf("with timeout %v: Away = %v, want b", timeout, away)
			}
		}
	})
}
