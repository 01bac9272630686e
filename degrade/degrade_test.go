package degrade_test

import (
	"context"
	"errors"
	"flag"
	"fmt"

	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/degrade"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

var seeds = flag.Int("seeds", 12, "number of simulation runs with random outages of the primary")

// faulty is one host's connection to the primary, with fault injection.
type faulty struct {
	driver.Store
	state atomic.Int32
}

const (
	up = iota
	refuses
	hangs
	denies
	busy
)

var errDown = &driver.Fault{Kind: driver.Unavailable, Err: errors.New("connection refused")}

func (f *faulty) fault(ctx context.Context) error {
	switch f.state.Load() {
	case refuses:
		return errDown
	case hangs:
		<-ctx.Done()
		return &driver.Fault{Kind: driver.Unavailable, Err: ctx.Err()}
	case denies:
		return &driver.Fault{Kind: driver.Denied, Err: errors.New("wrong password")}
	case busy:
		return &driver.Fault{Kind: driver.Unavailable, Err: errors.New("too many calls"), Crowded: true}
	}
	return nil
}

func (f *faulty) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	if err := f.fault(ctx); err != nil {
		return lease.Standing{NoEffect: true}, err
	}
	return f.Store.Join(ctx, name, c)
}

func (f *faulty) Leave(ctx context.Context, name, id string, ticket uint64, s lease.Seal) (lease.Standing, error) {
	if err := f.fault(ctx); err != nil {
		return lease.Standing{}, err
	}
	return f.Store.Leave(ctx, name, id, ticket, s)
}

func (f *faulty) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	if err := f.fault(ctx); err != nil {
		return lease.Queue{}, err
	}
	return f.Store.Inspect(ctx, name)
}

func (f *faulty) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	if err := f.fault(ctx); err != nil {
		out := make([]driver.Outcome, len(refs))
		for i := range out {
			out[i].Err = err
		}
		return out
	}
	return f.Store.Renew(ctx, refs)
}

func (f *faulty) Close() error { return nil }

// shared is a store that ignores Close, so that several Stores can use it.
type shared struct{ driver.Store }

func (shared) Close() error { return nil }

// host is a machine: its own view of the primary, and its own local store.
type host struct {
	t       *testing.T
	primary *faulty
	local   *memstore.Store
}

func newHost(t *testing.T, primary *memstore.Store) *host {
	return &host{t, &faulty{Store: primary}, memstore.New()}
}

// process returns a new Locker on the host.
func (h *host) process(observer redlatch.Observer) *redlatch.Locker {
	h.t.Helper()
	s, err := degrade.New(h.primary, shared{h.local}, degrade.Options{})
	if err != nil {
		h.t.Fatal(err)
	}
	l, err := redlatch.New(s, redlatch.Config{Observer: observer})
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() {
		h.primary.state.Store(up)
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		_ = l.Close(ctx)
		_ = s.Close()
	})
	return l
}

func try(t *testing.T, l *redlatch.Locker, want error) *redlatch.Held {
	t.Helper()
	held, err := l.TryLock(t.Context(), "x", redlatch.Options{TTL: 10 * time.Second})
	if !errors.Is(err, want) {
		t.Fatalf("%v, want %v", err, want)
	}
	return held
}

func TestHoldIsFullWhilePrimaryResponds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := memstore.New()
		a, b := newHost(t, primary), newHost(t, primary)
		held := try(t, a.process(redlatch.Observer{}), nil)
		if held.Degraded() != nil {
			t.Errorf("degraded: %v", held.Degraded())
		}
		try(t, a.process(redlatch.Observer{}), redlatch.ErrHeld)
		try(t, b.process(redlatch.Observer{}), redlatch.ErrHeld)
		time.Sleep(time.Minute)
		if !held.Valid() {
			t.Error("the hold was not renewed")
		}
		if err := held.Unlock(); err != nil {
			t.Fatal(err)
		}
		if err := try(t, b.process(redlatch.Observer{}), nil).Unlock(); err != nil {
			t.Error(err)
		}
	})
}

func TestOutageFallsBackToHostLock(t *testing.T) {
	for _, how := range []int32{refuses, hangs} {
		synctest.Test(t, func(t *testing.T) {
			primary := memstore.New()
			a, b := newHost(t, primary), newHost(t, primary)
			a.primary.state.Store(how)
			b.primary.state.Store(how)
			var observed error
			one := a.process(redlatch.Observer{Acquired: func(e redlatch.Event) { observed = e.Err }})
			began := time.Now()
			held := try(t, one, nil)
			if took := time.Since(began); took > lease.InnerTimeout {
				t.Errorf("TryLock took %v", took)
			}
			if held.Degraded() == nil || observed == nil || !strings.Contains(held.Degraded().Error(), "unavailable") {
				t.Errorf("Degraded = %v, observer error = %v", held.Degraded(), observed)
			}
			try(t, one, redlatch.ErrHeld)
			try(t, a.process(redlatch.Observer{}), redlatch.ErrHeld)
			other := try(t, b.process(redlatch.Observer{}), nil) // other hosts are not excluded
			if other.Degraded() == nil {
				t.Error("the other host's hold is not degraded")
			}
			time.Sleep(time.Minute)
			if !held.Valid() || !other.Valid() {
				t.Error("the holds were not renewed")
			}
			last := held.Fence()
			if err := held.Unlock(); err != nil {
				t.Error(err)
			}
			// A long outage adds no further delay.
			began = time.Now()
			next := try(t, one, nil)
			if took := time.Since(began); took > 1100*time.Millisecond || next.Fence() <= last {
				t.Errorf("the next acquisition took %v, with fence %d after %d", took, next.Fence(), last)
			}
			if err := errors.Join(next.Unlock(), other.Unlock()); err != nil {
				t.Error(err)
			}
		})
	}
}

// A hung primary must not fail a batch of renewals.
func TestHoldsSurviveHungPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newHost(t, memstore.New())
		a.primary.state.Store(hangs)
		l := a.process(redlatch.Observer{})
		var all []*redlatch.Held
		for i := range 20 {
			held, err := l.Lock(t.Context(), fmt.Sprint("n", i), redlatch.Options{TTL: 3 * time.Second, RetryFor: time.Minute})
			if err != nil {
				t.Fatalf("lock %d: %v", i, err)
			}
			all = append(all, held)
		}
		time.Sleep(time.Minute)
		for i, held := range all {
			if !held.Valid() {
				t.Errorf("lock %d was lost: %v", i, context.Cause(held.Context()))
			}
			_ = held.Unlock()
		}
	})
}

func TestPermissionErrorDoesNotFallBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newHost(t, memstore.New())
		a.primary.state.Store(denies)
		l := a.process(redlatch.Observer{})
		try(t, l, redlatch.ErrDenied)
		a.primary.state.Store(up)
		held := try(t, l, nil)
		if held.Degraded() != nil {
			t.Errorf("degraded: %v", held.Degraded())
		}
		_ = held.Unlock()
	})
}

func TestDegradedHoldIsPromotedAfterRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := memstore.New()
		a, b := newHost(t, primary), newHost(t, primary)
		a.primary.state.Store(refuses)
		held := try(t, a.process(redlatch.Observer{}), nil)
		a.primary.state.Store(up)
		time.Sleep(10 * time.Second) // some renewals
		try(t, b.process(redlatch.Observer{}), redlatch.ErrHeld)
		if !held.Valid() || held.Degraded() == nil {
			t.Errorf("valid %v, degraded %v", held.Valid(), held.Degraded())
		}
		last := held.Fence()
		if err := held.Unlock(); err != nil {
			t.Fatal(err)
		}
		next := try(t, b.process(redlatch.Observer{}), nil)
		if next.Fence() <= last || next.Degraded() != nil {
			t.Errorf("fence %d after %d, degraded %v", next.Fence(), last, next.Degraded())
		}
		_ = next.Unlock()
	})
}

// Another host acquires the lock on the primary during a partition.
func TestDegradedHoldIsLostToPrimaryHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := memstore.New()
		a, b := newHost(t, primary), newHost(t, primary)
		a.primary.state.Store(refuses)
		held := try(t, a.process(redlatch.Observer{}), nil)
		other := try(t, b.process(redlatch.Observer{}), nil)
		time.Sleep(time.Minute)
		if !held.Valid() || !other.Valid() {
			t.Fatal("want both holds to be valid during the partition")
		}
		a.primary.state.Store(up)
		time.Sleep(5 * time.Second)
		lost, ok := errors.AsType[*redlatch.LostError](context.Cause(held.Context()))
		if !ok || lost.Loss.Why != lease.Taken || !other.Valid() {
			t.Errorf("degraded hold: %v; other hold valid: %v", context.Cause(held.Context()), other.Valid())
		}
		_ = held.Unlock()
		try(t, a.process(redlatch.Observer{}), redlatch.ErrHeld)
		_ = other.Unlock()
	})
}

// A full hold must not fall back during an outage, because other hosts may be waiting for its lease
// to expire.
func TestFullHoldExpiresDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := memstore.New()
		a, b := newHost(t, primary), newHost(t, primary)
		held := try(t, a.process(redlatch.Observer{}), nil)
		a.primary.state.Store(refuses)
		time.Sleep(9 * time.Second)
		if !held.Valid() {
			t.Error("lost before its lease expired")
		}
		time.Sleep(2 * time.Second)
		if held.Valid() {
			t.Error("valid after its lease expired")
		}
		_ = held.Unlock()
		other := try(t, b.process(redlatch.Observer{}), nil)
		_ = other.Unlock()
	})
}

// The primary applies a join, but its response is lost.
func TestUnacknowledgedJoinIsRolledBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := memstore.New()
		a, b := newHost(t, primary), newHost(t, primary)
		l := a.process(redlatch.Observer{})
		lossy := &lossy{Store: primary}
		a.primary.Store = lossy
		lossy.on.Store(true)
		held := try(t, l, nil)
		lossy.on.Store(false)
		if held.Degraded() == nil {
			t.Fatal("the hold is not degraded")
		}
		if err := held.Unlock(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		other := try(t, b.process(redlatch.Observer{}), nil)
		_ = other.Unlock()
	})
}

// lossy applies joins but loses their responses.
type lossy struct {
	driver.Store
	on atomic.Bool
}

func (d *lossy) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	st, err := d.Store.Join(ctx, name, c)
	if d.on.Load() {
		return lease.Standing{}, errDown
	}
	return st, err
}

func TestInvalidConfigurationIsRejected(t *testing.T) {
	if _, err := degrade.New(hostWide{memstore.New()}, memstore.New(), degrade.Options{}); err == nil {
		t.Error("New accepted a process-only local store")
	}
	if _, err := degrade.New(memstore.New(), memstore.New(), degrade.Options{Patience: -1}); err == nil {
		t.Error("New accepted a negative Patience")
	}
}

type hostWide struct{ driver.Store }

func (h hostWide) Features() driver.Features {
	f := h.Store.Features()
	f.ProcessOnly = false
	return f
}

// Three hosts run two processes each, while the primary fails and recovers for one or all of them.
// Holds on one host must not overlap, full holds must not overlap anywhere, and fences must
// increase on each host.
func TestRandomOutages(t *testing.T) {
	for seed := range uint64(*seeds) {
		synctest.Test(t, func(t *testing.T) { simulate(t, seed) })
	}
}

type holding struct {
	held *redlatch.Held
	host int
}

func simulate(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 1))
	primary := memstore.New()
	hosts := []*host{newHost(t, primary), newHost(t, primary), newHost(t, primary)}
	var mu sync.Mutex
	holds := make(map[*redlatch.Held]holding)
	fences := make([]uint64, len(hosts))
	got, degraded := 0, 0
	onAcquire := func(n int, held *redlatch.Held) {
		mu.Lock()
		defer mu.Unlock()
		got++
		if held.Degraded() != nil {
			degraded++
		}
		for _, o := range holds {
			if !o.held.Valid() || !held.Valid() {
				continue
			}
			switch {
			case o.host == n:
				t.Errorf("seed %d: two holders on host %d", seed, n)
			case o.held.Degraded() == nil && held.Degraded() == nil:
				t.Errorf("seed %d: two full holds, on hosts %d and %d", seed, o.host, n)
			}
		}
		if held.Fence() <= fences[n] {
			t.Errorf("seed %d: fence %d after %d on host %d", seed, held.Fence(), fences[n], n)
		}
		fences[n] = held.Fence()
		holds[held] = holding{held, n}
	}
	ctx, stop := context.WithTimeout(t.Context(), 5*time.Minute)
	defer stop()
	var work sync.WaitGroup
	for n, h := range hosts {
		for range 2 {
			l := h.process(redlatch.Observer{})
			for range 2 {
				mine := rand.New(rand.NewPCG(random.Uint64(), 2))
				work.Go(func() {
					for ctx.Err() == nil {
						o := redlatch.Options{TTL: time.Duration(1+mine.IntN(5)) * time.Second, MaxWait: time.Duration(1+mine.IntN(20)) * time.Second}
						held, err := l.Lock(ctx, "x", o)
						if err != nil {
							continue
						}
						onAcquire(n, held)
						time.Sleep(time.Duration(mine.IntN(3000)) * time.Millisecond)
						mu.Lock()
						delete(holds, held)
						mu.Unlock()
						_ = held.Unlock()
					}
				})
			}
		}
	}
	for ctx.Err() == nil {
		state := []int32{up, up, refuses, hangs}[random.IntN(4)]
		if random.IntN(2) == 0 {
			hosts[random.IntN(len(hosts))].primary.state.Store(state)
		} else {
			for _, h := range hosts {
				h.primary.state.Store(state)
			}
		}
		time.Sleep(time.Duration(random.IntN(15000)) * time.Millisecond)
	}
	for _, h := range hosts {
		h.primary.state.Store(up)
	}
	work.Wait()
	if got < 20 || degraded == 0 || degraded == got {
		t.Errorf("seed %d: insufficient coverage: %d holds, %d degraded", seed, got, degraded)
	}
}

// The primary has lost the lock, so neither store may keep the seal.
func TestSealRejectedByPrimaryIsNotStoredLocally(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := memstore.New()
		l := newHost(t, primary).process(redlatch.Observer{})
		held, err := l.TryLock(t.Context(), "x", redlatch.Options{})
		if err != nil {
			t.Fatal(err)
		}
		token, err := lease.ParseToken(held.Token())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := primary.Leave(t.Context(), "x", token.ID, 0, lease.Seal{}); err != nil {
			t.Fatal(err)
		}
		if err := held.Seal(time.Hour, "done"); !errors.Is(err, redlatch.ErrLost) {
			t.Errorf("the error is %v, want ErrLost", err)
		}
		if _, err := l.TryLock(t.Context(), "x", redlatch.Options{}); err != nil {
			t.Error(err)
		}
	})
}

// far is a primary with slow joins.
type far struct {
	driver.Store
	latency time.Duration
}

func (f far) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	if !elapsed.Pause(ctx, f.latency) {
		return lease.Standing{}, &driver.Fault{Kind: driver.Unavailable, Err: ctx.Err()}
	}
	return f.Store.Join(ctx, name, c)
}

// A waiter's last poll can time out because little of MaxWait remains. That must not grant a
// degraded hold.
func TestWaitTimeoutDoesNotFallBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := memstore.New()
		a, b := newHost(t, primary), newHost(t, primary)
		a.primary.Store = far{primary, 20 * time.Millisecond}
		holder := try(t, b.process(redlatch.Observer{}), nil)
		l := a.process(redlatch.Observer{})
		for i := range 200 {
			held, err := l.Lock(t.Context(), "x", redlatch.Options{MaxWait: time.Second + time.Duration(i)*time.Millisecond})
			if !errors.Is(err, redlatch.ErrHeld) {
				t.Fatalf("attempt %d: %v, degraded %v", i, err, held != nil && held.Degraded() != nil)
			}
		}
		_ = holder.Unlock()
	})
}

// Abandoned holds, such as those of once.Mark, must not leak memory.
func TestAbandonedHoldsDoNotLeak(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newHost(t, memstore.New()).process(redlatch.Observer{})
		mark := func(n int) (heap int64) {
			for i := range n {
				o := redlatch.Options{TTL: time.Second, NoRenew: true, Note: strings.Repeat("x", 900)}
				held, err := l.TryLock(t.Context(), fmt.Sprint("n", i), o)
				if err != nil {
					t.Fatal(err)
				}
				held.Abandon()
				time.Sleep(time.Second)
			}
			runtime.GC()
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			return int64(m.HeapAlloc)
		}
		before := mark(100)
		if grown := mark(5000) - before; grown > 2<<20 {
			t.Errorf("5000 expired marks grew the heap by %d KB", grown>>10)
		}
	})
}
