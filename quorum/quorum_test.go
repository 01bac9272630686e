package quorum_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/quorum"
)

func TestWhatIsNoQuorum(t *testing.T) {
	m := func(name string) quorum.Member { return quorum.Member{Name: name, Store: memstore.New()} }
	for what, c := range map[string]struct {
		members []quorum.Member
		o       quorum.Options
		says    string
	}{
		"two":           {[]quorum.Member{m("a"), m("b")}, quorum.Options{}, "a quorum of 2"},
		"none":          {nil, quorum.Options{}, "a quorum of 0"},
		"a name twice":  {[]quorum.Member{m("a"), m("b"), m("a")}, quorum.Options{}, "a is given twice"},
		"negative time": {[]quorum.Member{m("a"), m("b"), m("c")}, quorum.Options{NodeTimeout: -1}, "negative"},
	} {
		if _, err := quorum.New(c.members, c.o); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v, want an error that says %q", what, err, c.says)
		}
	}
}

func TestOneServerHasOneVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		nodes[2].now = nodes[0].now
		s := over(t, nodes)
		// The two that answer first are two servers, and the third is one of them.
		nodes[2].late = 5 * time.Millisecond
		_, err := s.Join(t.Context(), "x", lease.Claim{ID: lease.NewID(), TTL: time.Second, NoWait: true})
		var f *driver.Fault
		if !errors.As(err, &f) || f.Kind != driver.Refused || !strings.Contains(err.Error(), "are the same server") {
			t.Errorf("joined over the same server twice: %v", err)
		}
		time.Sleep(time.Second / 2)
		for i, n := range nodes {
			if n.holds(t, "x") != 0 {
				t.Errorf("server %d keeps what was refused", i)
			}
		}
	})
}

// An address that leads to another server from one day to the next.
func TestOneServerHasOneVoteAlsoLater(t *testing.T) {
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
		nodes[1].set(func(n *node) { n.state = refuses }) // two votes are left, of one server
		if held, err := l.TryLock(t.Context(), "x", redlatch.Options{}); err == nil || !strings.Contains(err.Error(), "are the same server") {
			t.Errorf("locked by one server with two addresses: %v, %v", held, err)
		}
	})
}

func TestALeaseLongerThanTheLongest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := locker(t, cluster(3))
		_, err := l.TryLock(t.Context(), "x", redlatch.Options{TTL: quorum.DefaultLongestTTL + 1})
		if !errors.Is(err, redlatch.ErrUnsupported) || !strings.Contains(err.Error(), "the longest of this quorum, 1m0s") {
			t.Errorf("%v", err)
		}
	})
}

// What is refused is not sent: a server that has forgotten a lock votes again before that lease is over.
func TestARenewalForMoreThanTheLongest(t *testing.T) {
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
				t.Errorf("server %d keeps it for %v", i, left)
			}
		}
		time.Sleep(5 * time.Minute)
		if err := held.Unlock(); err != nil {
			t.Errorf("it was not renewed as before: %v", err)
		}
	})
}

// A server that may have forgotten a lock does not vote: with two of three it takes no part
// in a majority.
func TestAServerThatJustStartedDoesNotVote(t *testing.T) {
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
				t.Errorf("server %d keeps a lock that was not got", i)
			}
		}
	})
}

// told is a server that says this of itself.
type told struct {
	driver.Store
	node *lease.Node
}

func (s told) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	st, err := s.Store.Join(ctx, name, c)
	st.Node = *s.node
	return st, err
}

// A server's uptime follows its wall clock, which is set while it runs.
func TestAServersAgeIsNotItsClocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var nodes []*lease.Node
		var members []quorum.Member
		for _, name := range []string{"a", "b", "c"} {
			n := &lease.Node{ID: name + "1", Uptime: time.Second}
			nodes = append(nodes, n)
			members = append(members, quorum.Member{Name: name, Store: told{memstore.New(), n}})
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
				t.Errorf("%s: they vote is %v (%v), want %v", when, got, err, want)
			}
			_, _ = s.Leave(t.Context(), "x", c.ID, 0, lease.Seal{})
			synctest.Wait()
		}
		say := func(run string, uptime time.Duration) {
			for i, n := range nodes {
				*n = lease.Node{ID: members[i].Name + run, Uptime: uptime}
			}
		}
		votes("they have just started", false)
		time.Sleep(10 * time.Second)
		say("1", time.Hour)
		votes("their clocks were set ahead", false)
		time.Sleep(time.Minute)
		votes("a minute later", true)
		say("1", 0)
		votes("their clocks were set back", true)
		time.Sleep(10 * time.Second)
		say("2", time.Hour)
		votes("another run that says it is old", false)
		time.Sleep(time.Minute)
		votes("a minute later", true)
		say("", 0)
		votes("they do not say who they are", false)
	})
}

// Two of five fail, each in its way: that costs no time at all, but for a moment in which the
// one that hangs could have said who it is.
func TestServersThatFailCostTheOthersNothing(t *testing.T) {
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
				t.Errorf("lock %d took %v of waiting", i, took)
			}
		}
	})
}

// One that hangs is asked seldom, once that is known.
func TestAServerThatHangsIsLeftAlone(t *testing.T) {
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
		if n := calls() - before; n > 10 {
			t.Errorf("a server that hangs was called %d times for 100 locks in 2 s", n)
		}
	})
}

// A question with hardly any time is no reason to leave a server alone that is far away.
func TestWhoHasNoTimeSaysNothingAboutAServer(t *testing.T) {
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
			t.Error("it was not asked")
		}
		nodes[0].mu.Unlock()
		_ = held.Unlock()
	})
}

// What was got on a few servers is given back, also by those who answer late.
func TestALostRoundLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(5)
		for _, n := range nodes[:3] { // a majority is another's
			mustJoin(t, n.now, "x")
		}
		nodes[4].late = 100 * time.Millisecond
		s := over(t, nodes)
		st, err := s.Join(t.Context(), "x", lease.Claim{ID: lease.NewID(), TTL: 10 * time.Second, NoWait: true})
		if err != nil || st.State != lease.Busy || st.Holder == nil {
			t.Fatalf("%v, held by %v, error %v; want busy", st.State, st.Holder, err)
		}
		time.Sleep(time.Second)
		for i, n := range nodes[3:] {
			if n.holds(t, "x") != 0 {
				t.Errorf("server %d keeps what the lost round got", 3+i)
			}
		}
	})
}

// A join that is carried out after its claim has left finds that out.
func TestAJoinThatComesAfterTheLeave(t *testing.T) {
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
			t.Error("the late join has taken the lock for nobody")
		}
	})
}

// A server that hangs when the lock is released gives it back when it goes on.
func TestAReleaseIsFinishedInTheBackground(t *testing.T) {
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
			t.Fatal("the server that hangs does not keep the lock; there is nothing to test")
		}
		nodes[1].set(func(n *node) { n.state = up })
		time.Sleep(1500 * time.Millisecond)
		if nodes[1].holds(t, "x") != 0 {
			t.Error("a second after it went on the server still keeps the lock")
		}
	})
}

func TestAReleaseWithoutAMajority(t *testing.T) {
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

// What a minority has closed is open, also where a majority had answered to the release.
func TestASealIsAMajoritys(t *testing.T) {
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
				t.Errorf("a server is back after %v: the seal's error is %v, and then another one's %v", back, err, closed)
			}
		})
	}
}

// mustBeOpen takes the lock x and gives it back.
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

// A release that only one server heard in time has closed the name there, and so not at all.
func TestASealOfAMinorityIsNone(t *testing.T) {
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
		mustBeOpen(t, nodes, "the name is closed")
	})
}

// A server hears of a release only when it is back: what was to stay closed until then is open.
func TestASealThatComesLateClosesForLess(t *testing.T) {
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
		nodes[0].set(func(n *node) { n.state = refuses }) // now that one is needed
		mustBeOpen(t, nodes, "it was to be closed for 8s, and 9s later")
	})
}

// All who hold a name for some time at least leave the same seal, but for how long it lasts.
func TestAHoldAtLeastIsNotKeptByAShorterOne(t *testing.T) {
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

// A lock was taken while one server was away. That one is back, and another is away: nobody can
// have the name, and nobody shall be told that it is free.
func TestWhoMayHoldIsShown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		nodes[2].set(func(n *node) { n.state = refuses })
		s, stranger := over(t, nodes), over(t, nodes)
		st, err := s.Join(t.Context(), "x", lease.Claim{ID: lease.NewID(), TTL: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		nodes[2].set(func(n *node) { n.state = up })
		for _, state := range []nodeState{refuses, hangs, up} {
			nodes[1].set(func(n *node) { n.state = state })
			q, err := stranger.Inspect(t.Context(), "x")
			if h := q.Holders(); err != nil || len(h) != 1 || h[0].Ticket != st.Ticket {
				t.Errorf("one server is in state %d: the holders are %v, %v, want the one with fence %d", state, h, err, st.Ticket)
			}
		}
	})
}

// A minority may lose its memory: the hold goes on, and is put back, so that others may lose
// theirs. When a majority has at once, it is lost.
func TestServersThatForget(t *testing.T) {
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
			t.Fatalf("one of three forgot it, and it is lost: %v", context.Cause(held.Context()))
		}
		nodes[1].wipe()
		time.Sleep(5 * time.Second)
		for i, n := range nodes {
			if n.holds(t, "x") != 1 {
				t.Errorf("server %d does not have it again", i)
			}
		}
		if !held.Valid() {
			t.Fatalf("one after the other forgot it, and it is lost: %v", context.Cause(held.Context()))
		}
		nodes[0].wipe()
		nodes[1].wipe()
		time.Sleep(3 * time.Second) // the next renewal
		var lost *redlatch.LostError
		if !errors.As(context.Cause(held.Context()), &lost) || lost.Loss.Why != lease.Vanished {
			t.Errorf("two of three forgot it: %v, want it lost", context.Cause(held.Context()))
		}
		time.Sleep(time.Second)
		if nodes[2].holds(t, "x") != 0 {
			t.Error("the last server keeps a lock that is lost")
		}
	})
}

// A renewal may be for less than the lease, to see whether the hold is there. Who does not have
// it any more is given it for as long as the others keep it.
func TestWhatIsPutBackLastsAsLongAsTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		s := over(t, nodes)
		c := lease.Claim{ID: lease.NewID(), TTL: 20 * time.Second, NoWait: true}
		st, err := s.Join(t.Context(), "x", c)
		if err != nil || st.State != lease.Held {
			t.Fatal(st, err)
		}
		synctest.Wait()
		nodes[0].wipe()
		ref := driver.Ref{Name: "x", Token: lease.Token{ID: c.ID, Ticket: st.Ticket}, TTL: 10 * time.Millisecond}
		for range 2 { // the answer of the one that forgot may come when it is settled
			if out := s.Renew(t.Context(), []driver.Ref{ref})[0]; out.State != lease.Held {
				t.Fatal(out)
			}
			synctest.Wait()
		}
		time.Sleep(19 * time.Second)
		if nodes[0].holds(t, "x") != 1 {
			t.Error("it has it no more, and the others have")
		}
	})
}

// A claim whose hold was lost joins again: as a new one, with a ticket of its own, and for good.
func TestALostClaimJoinsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		s := over(t, nodes)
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

// A renewal that misses the majority takes nothing away: trust runs to its end.
func TestARenewalThatMissesTheMajority(t *testing.T) {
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
			t.Fatalf("lost before its trust was over: %v", context.Cause(held.Context()))
		}
		nodes[0].set(func(n *node) { n.state = up })
		time.Sleep(8 * time.Second)
		if !held.Valid() {
			t.Fatalf("a majority is back, and it is lost: %v", context.Cause(held.Context()))
		}
		nodes[0].set(func(n *node) { n.state = hangs })
		<-held.Context().Done()
		var lost *redlatch.LostError
		if !errors.As(context.Cause(held.Context()), &lost) || lost.Loss.Why != lease.Unreachable {
			t.Errorf("%v, want it lost for want of answers", context.Cause(held.Context()))
		}
		if took := time.Since(began); took > 27*time.Second {
			t.Errorf("trusted for %v", took)
		}
	})
}

// Where a server's counter is ahead the proposed fence does not do: the second round finds
// one above all that were given, and another process can go on with it.
func TestASecondRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		before := ahead(t, nodes[:2], "x")
		nodes[2].state = refuses // so that no two have the same ticket
		s := over(t, nodes)
		l, err := redlatch.New(s, redlatch.Config{KeepOnClose: true})
		if err != nil {
			t.Fatal(err)
		}
		held, err := l.Lock(t.Context(), "x", redlatch.Options{})
		if err != nil {
			t.Fatal(err)
		}
		if held.Fence() <= before {
			t.Errorf("fence %d, and %d was given before", held.Fence(), before)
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

// The servers are so slow that their leases are over before the second round is: no other claim has the lock, and no server is silent.
// The next round proposes a fence that does at once.
func TestASecondRoundThatTakesLongerThanTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		ahead(t, nodes[:2], "x")
		nodes[2].state = refuses
		s := over(t, nodes)
		for _, n := range nodes {
			n.late = 80 * time.Millisecond
		}
		st, err := s.Join(t.Context(), "x", lease.Claim{ID: lease.NewID(), TTL: 60 * time.Millisecond, NoWait: true})
		if err != nil || st.State != lease.Held {
			t.Errorf("%v, %v; want it held", st.State, err)
		}
	})
}

// ahead leaves each of these servers with a fence of its own that is an hour ahead, and returns the highest.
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

// Several processes at once, some servers failing now and then: one holder at a time, fences
// in order, and everybody gets a turn.
func TestManyOverServersThatComeAndGo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(5)
		stop := make(chan struct{})
		go func() {
			for i := 0; ; i++ {
				nodes[i%5].set(func(n *node) { n.state = nodeState(i % 3) })
				nodes[(i+2)%5].set(func(n *node) { n.state = up })
				select {
				case <-stop:
					return
				case <-time.After(300 * time.Millisecond):
				}
			}
		}()
		var holders, turns atomic.Int64
		var last atomic.Uint64
		done := make(chan int, 4)
		for range 4 {
			l := locker(t, nodes)
			go func() {
				n := 0
				for end := time.Now().Add(10 * time.Second); time.Now().Before(end); {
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
					time.Sleep(5 * time.Millisecond)
					n++
					turns.Add(1)
					holders.Add(-1)
					_ = held.Unlock()
				}
				done <- n
			}()
		}
		for range 4 {
			<-done // who is next is chance: somebody may have had none
		}
		close(stop)
		if turns.Load() < 100 {
			t.Errorf("only %d turns in 10 s", turns.Load())
		}
		t.Logf("%d turns", turns.Load())
	})
}

// A server that refuses, and another one that answers first, are no reason to say that too
// few have answered: the lock is held.
func TestHeldIsNotNoQuorum(t *testing.T) {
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
			t.Errorf("%v, want that it is held", err)
		}
	})
}

// Two processes with two of four servers each: nobody has the lock.
func TestFourServersNeedThree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(4)
		l := locker(t, nodes)
		for _, n := range nodes[:2] {
			mustJoin(t, n.now, "x")
		}
		if held, err := l.TryLock(t.Context(), "x", redlatch.Options{}); !errors.Is(err, redlatch.ErrHeld) {
			t.Errorf("%v, %v: two of four servers are no majority", held, err)
		}
	})
}

func mustJoin(t *testing.T, s driver.Store, name string) {
	t.Helper()
	st, err := s.Join(t.Context(), name, lease.Claim{ID: lease.NewID(), TTL: time.Hour})
	if err != nil || st.State != lease.Held {
		t.Fatalf("%v, error %v", st.State, err)
	}
}

// A call of a round that is over, which gets its turn only when a later round has been given
// the lock: the member takes it for the same claim, and what it answers is not to be undone.
func TestALateCallOfALostRoundUndoesNothing(t *testing.T) {
	for range 20 { // chance decides whose turn it is
		synctest.Test(t, func(t *testing.T) {
			nodes := cluster(3)
			s := over(t, nodes)
			rivals := []lease.Claim{claimed(t, nodes[0], "x"), claimed(t, nodes[1], "x")}
			nodes[2].set(func(n *node) { n.late = 100 * time.Millisecond })
			c := lease.Claim{ID: lease.NewID(), TTL: time.Minute, NoWait: true}
			ask := func(want lease.State) lease.Standing {
				t.Helper()
				st, err := s.Join(t.Context(), "x", c)
				if err != nil || st.State != want {
					t.Fatalf("joined: %v, %v, want %v", st.State, err, want)
				}
				return st
			}
			ask(lease.Busy) // the third server gives the lock after 100 ms, and after 100 more has taken it back
			ask(lease.Busy) // this one waits for that, there
			time.Sleep(150 * time.Millisecond)
			nodes[2].set(func(n *node) { n.late = 0 })
			if _, err := nodes[0].now.Leave(t.Context(), "x", rivals[0].ID, 0, lease.Seal{}); err != nil {
				t.Fatal(err)
			}
			st := ask(lease.Held) // and this one, and is given it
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

// A claim that was refused is forgotten, and its ID may ask again at once. What the first
// round got is still being given back: the second one must not count it.
func TestWhatIsBeingGivenBackIsNotCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		s := over(t, nodes)
		rival := claimed(t, nodes[0], "x")
		claimed(t, nodes[1], "x")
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

// claimed has somebody else hold the name on one server.
func claimed(t *testing.T, n *node, name string) lease.Claim {
	t.Helper()
	c := lease.Claim{ID: lease.NewID(), TTL: time.Hour, NoWait: true}
	if st, err := n.now.Join(t.Context(), name, c); err != nil || st.State != lease.Held {
		t.Fatalf("%v, %v", st.State, err)
	}
	return c
}

// late is a server that takes its time to release.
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

// A process that releases and ends at once does not leave its lock with the last server.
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
		if took := time.Since(began); took > quorum.DefaultNodeTimeout {
			t.Errorf("it took %v", took)
		}
		if q, err := c.Inspect(t.Context(), "x"); err != nil || len(q.Holders()) != 0 {
			t.Errorf("the last server has %d holders, %v", len(q.Holders()), err)
		}
	})
}

func TestCloseDoesNotWaitForAServerThatRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		nodes[2].state = refuses
		s := over(t, nodes)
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
			t.Errorf("it took %v", took)
		}
	})
}

func TestWhoIsAskedAndHangsIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		nodes[1].state = hangs
		for _, patience := range []time.Duration{10 * time.Millisecond, 10 * time.Second} {
			s := over(t, nodes)
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			if _, err := s.Inspect(ctx, "x"); err != nil {
				t.Fatal(err)
			}
			cancel()
			if away := s.Away(); away == nil || len(away.Nodes) != 1 || away.Nodes[0].Node != "b" {
				t.Errorf("after %v are away: %v", patience, away)
			}
		}
	})
}
