package quorum_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/quorum"
)

// route is one host's connection to a server. A request takes effect after half of the round trip.
type route struct {
	*node
	roundTrip time.Duration
}

func (r route) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	time.Sleep(r.roundTrip / 2)
	defer elapsed.Pause(ctx, r.roundTrip/2)
	return r.node.Join(ctx, name, c)
}

func (r route) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	time.Sleep(r.roundTrip / 2)
	defer elapsed.Pause(ctx, r.roundTrip/2)
	return r.node.Renew(ctx, refs)
}

func (r route) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	time.Sleep(r.roundTrip / 2)
	defer elapsed.Pause(ctx, r.roundTrip/2)
	return r.node.Leave(ctx, name, id, ticket, seal)
}

// Close leaves the server running for the other hosts.
func (r route) Close() error { return nil }

// localRoundTrip is the distance between a host and the server beside it.
const localRoundTrip = 200 * time.Microsecond

// newDistantQuorum returns the Store of a host that is beside nodes[beside], and at the given distance
// from the others.
func newDistantQuorum(t *testing.T, nodes []*node, beside int, distance time.Duration) *quorum.Store {
	t.Helper()
	var members []quorum.Member
	for i, n := range nodes {
		r := route{n, localRoundTrip + distance}
		if i == beside {
			r.roundTrip = localRoundTrip
		}
		members = append(members, quorum.Member{Name: fmt.Sprint("server ", i), Store: r})
	}
	s, err := quorum.New(members, quorum.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// newHost returns a Locker for newDistantQuorum.
func newHost(t *testing.T, nodes []*node, beside int, distance time.Duration) *redlatch.Locker {
	t.Helper()
	l, err := redlatch.New(newDistantQuorum(t, nodes, beside, distance), redlatch.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close(context.Background()) })
	return l
}

// layout is one row of the table of simultaneous starts.
type layout struct {
	servers  int
	last     nodeState     // of the last server
	distance time.Duration // from each host to all servers but one
}

// forEachLayout runs test in virtual time for every row of the table.
func forEachLayout(t *testing.T, test func(t *testing.T, l layout)) {
	states := map[nodeState]string{up: "all up", refuses: "one down", hangs: "one hung"}
	for _, servers := range []int{3, 5} {
		for _, last := range []nodeState{up, refuses, hangs} {
			for _, distance := range []time.Duration{0, 2 * time.Millisecond, 20 * time.Millisecond, 70 * time.Millisecond} {
				t.Run(fmt.Sprintf("%d servers/%s/%v", servers, states[last], distance), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { test(t, layout{servers, last, distance}) })
				})
			}
		}
	}
}

func (l layout) cluster() []*node {
	nodes := cluster(l.servers)
	nodes[l.servers-1].state = l.last
	return nodes
}

// testSimultaneousStarts starts new hosts together, as cron does. The seed selects their number and
// their delays, but not the Store's own jitter.
func testSimultaneousStarts(t *testing.T, seed uint64, trials int) {
	t.Logf("seed %d", seed)
	forEachLayout(t, func(t *testing.T, l layout) {
		random := rand.New(rand.NewPCG(seed, 0))
		nodes := l.cluster()
		for trial := range trials {
			hosts := []int{2, 3, 8}[random.IntN(3)]
			spread := []time.Duration{100 * time.Microsecond, time.Millisecond, 20 * time.Millisecond}[random.IntN(3)]
			errs := make([]error, hosts)
			var work sync.WaitGroup
			for i := range hosts {
				host, delay := newHost(t, nodes, i%l.servers, l.distance), random.N(spread)
				work.Go(func() {
					time.Sleep(delay)
					_, errs[i] = host.TryLock(t.Context(), fmt.Sprint("job", trial), redlatch.Options{NoRenew: true, TTL: time.Minute})
				})
			}
			work.Wait()
			granted, refused := 0, 0
			for _, err := range errs {
				if err == nil {
					granted++
				} else if errors.Is(err, redlatch.ErrHeld) {
					refused++
				}
			}
			if granted != 1 || refused != hosts-1 {
				t.Errorf("trial %d: %d of %d hosts got the lock, and %d got ErrHeld: %v", trial, granted, hosts, refused, errs)
			}
		}
	})
}

func TestOneOfSeveralSimultaneousStartsGetsTheLock(t *testing.T) {
	testSimultaneousStarts(t, 1, 10)
}

// claimOn adds one claim for "x" to the given servers.
func claimOn(t *testing.T, ttl time.Duration, nodes ...*node) lease.Claim {
	t.Helper()
	c := lease.Claim{ID: lease.NewID(), TTL: ttl, NoWait: true}
	for _, n := range nodes {
		if st, err := n.now.Join(t.Context(), "x", c); err != nil || st.State != lease.Held {
			t.Fatalf("Join = %v, %v", st.State, err)
		}
	}
	return c
}

// wantRefusal checks that s reports a holder within the limit.
func wantRefusal(t *testing.T, s *quorum.Store, limit time.Duration) {
	t.Helper()
	start := time.Now()
	st, err := s.Join(t.Context(), "x", lease.Claim{ID: lease.NewID(), TTL: time.Minute, NoWait: true})
	if took := time.Since(start); err != nil || st.State != lease.Busy || st.Holder == nil || took > limit {
		t.Errorf("Join = %v, %v after %v; want a holder within %v", st.State, err, took, limit)
	}
}

func TestHeldLockIsRefusedInOneRoundTrip(t *testing.T) {
	forEachLayout(t, func(t *testing.T, l layout) {
		nodes := l.cluster()
		claimOn(t, time.Minute, nodes[:l.servers/2+1]...)
		wantRefusal(t, newDistantQuorum(t, nodes, 0, l.distance), l.distance+localRoundTrip)
	})
}

// The first two responses name different claims. The third arrives 1 ms later, and names the holder.
func TestLastResponseIdentifiesTheHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		claimOn(t, time.Minute, nodes[0])
		claimOn(t, time.Minute, nodes[1], nodes[2])
		nodes[2].late = time.Millisecond
		wantRefusal(t, newQuorum(t, nodes), time.Millisecond)
	})
}

// The holder's majority includes the server that is down.
func TestUnchangedClaimThatMayHaveAMajorityIsReportedAsTheHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const distance, shortPauses = 70 * time.Millisecond, (12 + 24 + 36) * time.Millisecond
		nodes := cluster(3)
		claimOn(t, time.Minute, nodes[1], nodes[2])
		nodes[2].state = refuses
		wantRefusal(t, newDistantQuorum(t, nodes, 0, distance), 4*(distance+localRoundTrip)+shortPauses)
	})
}

// The holder is visible on one server, and each caller in turn has the other one that responds.
func TestCompetingCallersDoNotHideAHolderWhoseServerIsDown(t *testing.T) {
	const callers, distance, wait = 16, time.Millisecond, 100 * time.Millisecond
	for _, free := range []int{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			nodes := cluster(3)
			holder := claimOn(t, time.Minute, nodes[1-free], nodes[2])
			nodes[2].state = refuses
			time.Sleep(time.Second)
			var work sync.WaitGroup
			for range callers {
				host := newHost(t, nodes, 2, distance)
				work.Go(func() {
					_, err := host.Lock(t.Context(), "x", redlatch.Options{MaxWait: wait})
					if held, ok := errors.AsType[*redlatch.HeldError](err); !ok || held.Holder.ID != holder.ID {
						t.Errorf("server %d is free: Lock = %v, want the holder %s", free, err, holder.ID)
					}
				})
			}
			work.Wait()
		})
	}
}

func TestClaimsWithoutAMajorityAreNotReportedAsAHolder(t *testing.T) {
	const claimTTL = 20 * time.Second
	for name, tt := range map[string]struct {
		servers, claims int // each claim has one server
		last            nodeState
	}{
		"one server is free":        {3, 2, up},
		"no server is free":         {3, 3, up},
		"a server cannot change it": {5, 3, refuses},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := layout{servers: tt.servers, last: tt.last}.cluster()
				for _, n := range nodes[:tt.claims] {
					claimOn(t, claimTTL, n)
				}
				l := locker(t, nodes)
				for call, acquire := range map[string]func(context.Context, string, redlatch.Options) (*redlatch.Held, error){"TryLock": l.TryLock, "Lock": l.Lock} {
					_, err := acquire(t.Context(), "x", redlatch.Options{MaxWait: time.Second})
					if !errors.Is(err, redlatch.ErrUnavailable) || !driver.Crowded(err) || driver.Outage(err) {
						t.Errorf("%s = %v, want a busy store", call, err)
					}
				}
				if _, err := newQuorum(t, nodes).Join(t.Context(), "x", lease.Claim{ID: lease.NewID(), TTL: time.Minute}); !driver.Crowded(err) {
					t.Errorf("Join without a deadline = %v, want a busy store", err)
				}
				if _, err := l.TryLock(t.Context(), "x", redlatch.Options{}); err != nil {
					t.Errorf("TryLock without a limit = %v, want the lock once the claims have expired", err)
				}
			})
		})
	}
}
