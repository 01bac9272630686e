package quorum_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/quorum"
)

func newClaim() lease.Claim { return lease.Claim{ID: lease.NewID(), TTL: 10 * time.Second} }

func joinClaim(t *testing.T, s *quorum.Store, c lease.Claim, want lease.State) lease.Standing {
	t.Helper()
	st, err := s.Join(t.Context(), "x", c)
	if err != nil || st.State != want {
		t.Fatalf("Join = %v, %v; want %v", st.State, err, want)
	}
	return st
}

func leaveClaim(t *testing.T, s *quorum.Store, c lease.Claim, seal lease.Seal) {
	t.Helper()
	if _, err := s.Leave(t.Context(), "x", c.ID, 0, seal); err != nil {
		t.Fatal(err)
	}
}

// startWaiter queues c. The channel receives its next standing.
func startWaiter(t *testing.T, s *quorum.Store, c lease.Claim) <-chan lease.Standing {
	t.Helper()
	queued := joinClaim(t, s, c, lease.Waiting)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	next := make(chan lease.Standing, 1)
	go func() {
		defer cancel()
		st, err := s.Wait(ctx, "x", c.ID, queued.Rev)
		if err != nil && t.Context().Err() == nil {
			t.Errorf("Wait: %v", err)
		}
		next <- st
	}()
	synctest.Wait()
	return next
}

// mustBeWoken returns the standing that a waiter receives before any time passes.
func mustBeWoken(t *testing.T, next <-chan lease.Standing) lease.Standing {
	t.Helper()
	synctest.Wait()
	if len(next) == 0 {
		t.Fatal("the waiter was not woken")
	}
	return <-next
}

func TestLocalReleaseWakesTheFirstWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		nodes[2].state = refuses // so that the release has reached every server that can vote
		s, holder := newQuorum(t, nodes), newClaim()
		joinClaim(t, s, holder, lease.Held)
		next := startWaiter(t, s, newClaim())
		leaveClaim(t, s, holder, lease.Seal{})
		if st := mustBeWoken(t, next); st.State != lease.Held {
			t.Errorf("the waiter is %v, want %v", st.State, lease.Held)
		}
	})
}

func TestWithdrawalWakesItsWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, waiter := newQuorum(t, cluster(3)), newClaim()
		joinClaim(t, s, newClaim(), lease.Held)
		next := startWaiter(t, s, waiter)
		leaveClaim(t, s, waiter, lease.Seal{})
		if st := mustBeWoken(t, next); st.State != lease.Gone {
			t.Errorf("the waiter is %v, want %v", st.State, lease.Gone)
		}
	})
}

func TestSealThatAJoinFindsWakesTheWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		s, other, holder := newQuorum(t, nodes), newQuorum(t, nodes), newClaim()
		joinClaim(t, other, holder, lease.Held)
		first, second := startWaiter(t, s, newClaim()), startWaiter(t, s, newClaim())
		leaveClaim(t, other, holder, lease.Seal{For: time.Hour})
		synctest.Wait()
		joinClaim(t, s, newClaim(), lease.Waiting)
		for _, next := range []<-chan lease.Standing{first, second} {
			if st := mustBeWoken(t, next); !st.Seal.Closed() {
				t.Errorf("a waiter's standing is %+v, want a seal", st)
			}
		}
	})
}

func TestEndedClaimsLeaveNoEntries(t *testing.T) {
	// Each case begins while another process holds the lock.
	for name, run := range map[string]func(t *testing.T, s *quorum.Store, nodes []*node){
		"rejected": func(t *testing.T, s *quorum.Store, _ []*node) {
			c := newClaim()
			c.NoWait = true
			joinClaim(t, s, c, lease.Busy)
		},
		"withdrawn": func(t *testing.T, s *quorum.Store, _ []*node) {
			c := newClaim()
			joinClaim(t, s, c, lease.Waiting)
			leaveClaim(t, s, c, lease.Seal{})
		},
		"queue is full": func(t *testing.T, s *quorum.Store, _ []*node) {
			first, second := newClaim(), newClaim()
			second.MaxWaiters = 1
			joinClaim(t, s, first, lease.Waiting)
			if _, err := s.Join(t.Context(), "x", second); !errors.Is(err, lease.ErrQueueFull) {
				t.Errorf("Join: %v, want %v", err, lease.ErrQueueFull)
			}
			leaveClaim(t, s, first, lease.Seal{})
		},
		"released after a wait": func(t *testing.T, s *quorum.Store, _ []*node) {
			c := newClaim()
			<-startWaiter(t, s, c)
			leaveClaim(t, s, c, lease.Seal{})
		},
		"released during a slow join": func(t *testing.T, s *quorum.Store, nodes []*node) {
			time.Sleep(time.Minute) // the other lease expires
			nodes[2].set(func(n *node) { n.late = 100 * time.Millisecond })
			c := newClaim()
			joinClaim(t, s, c, lease.Held)
			leaveClaim(t, s, c, lease.Seal{})
		},
		"abandoned": func(t *testing.T, s *quorum.Store, _ []*node) {
			<-startWaiter(t, s, newClaim())
			time.Sleep(2 * time.Minute)
			next := newClaim()
			joinClaim(t, s, next, lease.Held)
			leaveClaim(t, s, next, lease.Seal{})
		},
		"no majority": func(t *testing.T, s *quorum.Store, nodes []*node) {
			for _, n := range nodes {
				n.set(func(n *node) { n.state = refuses })
			}
			if _, err := s.Join(t.Context(), "x", newClaim()); err == nil {
				t.Error("Join succeeded without a server")
			}
			for _, n := range nodes {
				n.set(func(n *node) { n.state = up })
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := cluster(3)
				joinClaim(t, newQuorum(t, nodes), newClaim(), lease.Held)
				synctest.Wait()
				s := newQuorum(t, nodes)
				run(t, s, nodes)
				time.Sleep(time.Minute) // requests in flight finish
				if n := s.Entries(); n != 0 {
					t.Errorf("%d entries remain, want none", n)
				}
			})
		})
	}
}
