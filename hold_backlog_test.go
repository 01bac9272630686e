package redlatch_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

// slowServer applies renewals sequentially, including those whose callers have timed out.
type slowServer struct {
	driver.Store

	each time.Duration     // for one claim
	sent func(name string) // may be nil

	mu    sync.Mutex
	free  time.Time // when all received renewals are done
	stuck bool      // names that begin with "stuck" get no response and delay their batch
}

func (s *slowServer) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	s.mu.Lock()
	s.free = later(s.free, time.Now()).Add(s.each * time.Duration(len(refs)))
	took, stuck := time.Until(s.free), s.stuck
	s.mu.Unlock()
	if s.sent != nil {
		for _, ref := range refs {
			s.sent(ref.Name)
		}
	}

	outs := make([]driver.Outcome, len(refs))
	if elapsed.Pause(ctx, took) {
		outs = s.Store.Renew(ctx, refs)
	} else {
		for i := range outs {
			outs[i].Err = ctx.Err()
		}
	}
	for i, ref := range refs {
		if stuck && strings.HasPrefix(ref.Name, "stuck") {
			<-ctx.Done()
			outs[i] = driver.Outcome{Err: ctx.Err()}
		}
	}
	return outs
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// stop stalls the server.
func (s *slowServer) stop(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.free = later(s.free, time.Now()).Add(d)
}

// After a stall, most renewals are due together. If all were sent, few would complete in time, and
// the retries would overload the server again.
func TestRule8ManyHoldsSurviveAServerStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &slowServer{Store: memstore.New(), each: 400 * time.Microsecond}
		l := locker(t, s, redlatch.Config{})
		var holds []*redlatch.Held
		for i := range 10_000 {
			holds = append(holds, mustLock(t, l, fmt.Sprint("n", i), redlatch.Options{TTL: 30 * time.Second}))
		}
		time.Sleep(20 * time.Second)
		s.stop(8 * time.Second)
		time.Sleep(40 * time.Second)
		mustAllBeValid(t, holds)
	})
}

// One hung master of a cluster makes every batch that involves it run until its timeout.
func TestRule8HungServerDoesNotAffectOthers(t *testing.T) {
	for _, hangs := range []struct {
		name  string
		after time.Duration
		holds int // of each of three masters
	}{
		{"after good renewals", 4 * time.Second, 5000},
		{"from the first renewal on", 0, 2500},
	} {
		t.Run(hangs.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &slowServer{Store: memstore.New(), each: 40 * time.Microsecond}
				l := locker(t, s, redlatch.Config{})
				var stuck, holds []*redlatch.Held
				o := redlatch.Options{TTL: 6 * time.Second}
				for i := range hangs.holds {
					stuck = append(stuck, mustLock(t, l, fmt.Sprint("stuck", i), o))
					holds = append(holds, mustLock(t, l, fmt.Sprint("a", i), o), mustLock(t, l, fmt.Sprint("b", i), o))
				}
				time.Sleep(hangs.after)
				s.mu.Lock()
				s.stuck = true
				s.mu.Unlock()
				time.Sleep(12 * time.Second)
				mustAllBeValid(t, holds)
				if loss := awaitLoss(t, stuck[0]); loss.Why != lease.Unreachable {
					t.Errorf("a hold on the hung master was lost for the wrong reason: %v", &loss)
				}
			})
		})
	}
}

// Renewals must spread out after a burst of acquisitions and after a stall.
func TestRenewalsAreSpreadEvenly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slots [10]atomic.Int64
		var began atomic.Pointer[time.Time]
		const window = 10 * time.Second // one renewal period
		s := &slowServer{Store: memstore.New(), each: 40 * time.Microsecond, sent: func(string) {
			if start := began.Load(); start != nil && time.Since(*start) < window {
				slots[time.Since(*start)*time.Duration(len(slots))/window].Add(1)
			}
		}}
		l := locker(t, s, redlatch.Config{})
		var holds []*redlatch.Held
		for i := range 10_000 {
			holds = append(holds, mustLock(t, l, fmt.Sprint("n", i), redlatch.Options{TTL: 30 * time.Second}))
		}
		for _, after := range []string{"acquisition", "a stall"} {
			time.Sleep(30 * time.Second)
			now := time.Now()
			began.Store(&now)
			time.Sleep(window)
			all, most := int64(0), int64(0)
			for i := range slots {
				n := slots[i].Swap(0)
				all, most = all+n, max(most, n)
			}
			if share := float64(most) * float64(len(slots)) / float64(all); share > 1.7 { // the first 500 stay together
				t.Errorf("after %s, the busiest tenth of the time has %.1f times its share of the renewals", after, share)
			}
			s.stop(5 * time.Second)
		}
		mustAllBeValid(t, holds)
	})
}

// Unlock waits for a renewal in flight. A burst's short holds have none, so an outage costs them one timeout.
func TestShortHoldsOfABurstAreNotRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var renewals atomic.Int64
		l := locker(t, &slowServer{Store: memstore.New(), sent: func(string) { renewals.Add(1) }}, redlatch.Config{})
		for i := range 2000 {
			mustLock(t, l, fmt.Sprint("n", i), redlatch.Options{TTL: 30 * time.Second})
		}
		time.Sleep(500 * time.Millisecond)
		if n := renewals.Load(); n != 0 {
			t.Errorf("%d holds were renewed within 500ms, want 0", n)
		}
	})
}

// Unlock drops a queued renewal instead of waiting for it.
func TestUnlockDropsAQueuedRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n, inFlight = 2000, 1000
		var unlocked sync.Map
		s := &slowServer{Store: memstore.New(), sent: func(name string) {
			if _, ok := unlocked.Load(name); ok {
				t.Errorf("%s was renewed after its release", name)
			}
		}}
		l := locker(t, s, redlatch.Config{})
		var holds []*redlatch.Held
		for i := range n {
			holds = append(holds, mustLock(t, l, fmt.Sprint("n", i), redlatch.Options{TTL: 6 * time.Second}))
		}
		s.stop(5 * time.Second)
		time.Sleep(2 * time.Second) // all renewals are due
		start := time.Now()
		var atOnce atomic.Int64
		var work sync.WaitGroup
		for _, held := range holds {
			work.Go(func() {
				mustUnlock(t, held)
				unlocked.Store(held.Name(), true)
				if time.Since(start) == 0 {
					atOnce.Add(1)
				}
			})
		}
		work.Wait()
		if got := atOnce.Load(); got < n-inFlight || got == n {
			t.Errorf("%d of %d unlocks returned immediately, with %d renewals in flight", got, n, inFlight)
		}
		time.Sleep(10 * time.Second)
	})
}

func mustAllBeValid(t *testing.T, holds []*redlatch.Held) {
	t.Helper()
	lost := 0
	for _, held := range holds {
		if !held.Valid() {
			lost++
		}
	}
	if lost > 0 {
		t.Errorf("%d of %d holds are lost", lost, len(holds))
	}
}

// crowdedStore lets each release time out behind other calls until a given time.
type crowdedStore struct {
	driver.Store

	until time.Time
	early time.Duration // how long before its deadline a release ends
}

// Join refuses a call after half of its time.
func (s crowdedStore) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	if name == "queued" && time.Now().Before(s.until) {
		time.Sleep(lease.CallTimeout / 2)
		return lease.Standing{}, &driver.Fault{Err: errDown, Crowded: true}
	}
	return s.Store.Join(ctx, name, c)
}

func TestEarlyRefusalDoesNotUseAnAttempt(t *testing.T) {
	for busyFor, want := range map[time.Duration]error{time.Second: nil, time.Hour: redlatch.ErrUnavailable} {
		synctest.Test(t, func(t *testing.T) {
			l, began := locker(t, crowdedStore{Store: memstore.New(), until: time.Now().Add(busyFor)}, redlatch.Config{}), time.Now()
			_, err := l.Lock(t.Context(), "queued", redlatch.Options{MaxAttempts: 1})
			mustBe(t, err, want)
			if took := time.Since(began); took > lease.CallTimeout+time.Second {
				t.Errorf("Lock returned after %v", took)
			}
		})
	}
}

func (s crowdedStore) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	if time.Now().Before(s.until) {
		deadline, _ := ctx.Deadline()
		time.Sleep(time.Until(deadline) - s.early)
		return lease.Standing{}, &driver.Fault{Err: context.DeadlineExceeded, Crowded: true}
	}
	return s.Store.Leave(ctx, name, id, ticket, seal)
}

func TestSealWaitsForABusyStoreWhileItsLeaseLasts(t *testing.T) {
	for name, test := range map[string]struct {
		ttl, busyFor, returnsWithin, early time.Duration
		want                               error
	}{
		"the backlog ends": {30 * time.Second, 12 * time.Second, 12*time.Second + lease.CallTimeout, 0, nil},
		"calls end early":  {30 * time.Second, 12 * time.Second, 12*time.Second + lease.CallTimeout, time.Microsecond, nil},
		"the lease ends":   {30 * time.Second, time.Hour, 30*time.Second + lease.CallTimeout, 0, redlatch.ErrUnavailable},
		"neither ends":     {time.Hour, time.Hour, lease.BusyTimeout + lease.CallTimeout, 0, redlatch.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := locker(t, crowdedStore{memstore.New(), time.Now().Add(test.busyFor), test.early}, redlatch.Config{})
				held, began := mustLock(t, l, "n", redlatch.Options{TTL: test.ttl}), time.Now()
				mustBe(t, held.Seal(time.Hour, "done"), test.want)
				if took := time.Since(began); took > test.returnsWithin {
					t.Errorf("Seal returned after %v, want at most %v", took, test.returnsWithin)
				}
			})
		})
	}
}
