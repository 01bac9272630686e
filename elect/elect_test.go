package elect_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/elect"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

func newLocker(t *testing.T, store driver.Store, name string) *redlatch.Locker {
	t.Helper()
	l, err := redlatch.New(store, redlatch.Config{Owner: redlatch.Owner{Name: name}})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// partitionedStore fails one process's acquisitions and renewals while off is set.
type partitionedStore struct {
	driver.Store
	off atomic.Bool
}

func (a *partitionedStore) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	if !a.off.Load() {
		return a.Store.Renew(ctx, refs)
	}
	out := make([]driver.Outcome, len(refs))
	for i := range out {
		out[i].Err = &driver.Fault{Kind: driver.Unavailable, Err: errors.New("unreachable")}
	}
	return out
}

func (a *partitionedStore) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	if a.off.Load() {
		return lease.Standing{}, &driver.Fault{Kind: driver.Unavailable, Err: errors.New("unreachable")}
	}
	return a.Store.Join(ctx, name, c)
}

// events is an ordered log.
type events struct {
	mu  sync.Mutex
	all []string
}

func (e *events) add(format string, args ...any) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.all = append(e.all, fmt.Sprintf(format, args...))
}

func (e *events) snapshot() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.all)
}

const ttl = 10 * time.Second

// A leader that is partitioned for longer than its lease steps down once, before its successor
// starts, and does not resume its term when the partition heals.
func TestPartitionedLeaderStopsBeforeNextTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store memstore.Store
		cut := &partitionedStore{Store: &store}
		var log events
		var leading atomic.Int32
		ctx, stop := context.WithCancel(t.Context())
		var work sync.WaitGroup
		campaign := func(l *redlatch.Locker, name string) {
			work.Go(func() {
				err := elect.Run(ctx, l, "leader", elect.Options{
					Lock:    redlatch.Options{TTL: ttl},
					Changed: func(leads bool) { log.add("%s %v", name, leads) },
				}, func(ctx context.Context, held *redlatch.Held) error {
					if n := leading.Add(1); n != 1 {
						t.Errorf("%d concurrent leaders", n)
					}
					<-ctx.Done()
					leading.Add(-1)
					return nil
				})
				if !errors.Is(err, context.Canceled) {
					t.Errorf("%s: Run = %v, want context.Canceled", name, err)
				}
			})
		}
		campaign(newLocker(t, cut, "a"), "a")
		synctest.Wait()
		b := newLocker(t, &store, "b")
		campaign(b, "b")
		synctest.Wait()
		time.Sleep(time.Minute)
		if leader, err := elect.Look(t.Context(), b, "leader"); err != nil || leader.Name != "a" {
			t.Errorf("Look = %+v, %v; want a", leader, err)
		}
		cut.off.Store(true)
		start := time.Now()
		for {
			time.Sleep(100 * time.Millisecond)
			if leader, _ := elect.Look(t.Context(), b, "leader"); leader.Name == "b" || time.Since(start) > time.Minute {
				break
			}
		}
		if took := time.Since(start); took > ttl+time.Second {
			t.Errorf("failover took %v", took)
		}
		cut.off.Store(false)
		time.Sleep(time.Minute)
		stop()
		work.Wait()
		want := []string{"a true", "a false", "b true", "b false"}
		if got := log.snapshot(); !slices.Equal(got, want) {
			t.Errorf("events = %v, want %v", got, want)
		}
	})
}

// Changed reports a loss before the next term begins, even if lead is slow to return. A canceled
// leader keeps its term until lead returns.
func TestLossIsReportedBeforeNextTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store memstore.Store
		cut := &partitionedStore{Store: &store}
		var log events
		ctx, stop := context.WithCancel(t.Context())
		var work sync.WaitGroup
		campaign := func(l *redlatch.Locker, name string) {
			o := elect.Options{Lock: redlatch.Options{TTL: ttl}, Changed: func(leads bool) { log.add("%s %v", name, leads) }}
			work.Go(func() {
				_ = elect.Run(ctx, l, "leader", o, func(ctx context.Context, _ *redlatch.Held) error {
					<-ctx.Done()
					time.Sleep(time.Minute)
					log.add("%s has stopped", name)
					return nil
				})
			})
			synctest.Wait()
		}
		campaign(newLocker(t, cut, "a"), "a")
		campaign(newLocker(t, &store, "b"), "b")
		cut.off.Store(true)
		time.Sleep(2 * time.Minute)
		stop()
		work.Wait()
		want := []string{"a true", "a false", "b true", "a has stopped", "b has stopped", "b false"}
		if got := log.snapshot(); !slices.Equal(got, want) {
			t.Errorf("events = %v, want %v", got, want)
		}
	})
}

func TestFullQueueIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store memstore.Store
		l, err := redlatch.New(&store, redlatch.Config{MaxWaiters: 1})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = l.Close(context.WithoutCancel(t.Context())) }()
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		var work sync.WaitGroup
		var terms atomic.Int32
		for range 3 {
			work.Go(func() {
				err := elect.Run(ctx, l, "leader", elect.Options{}, func(context.Context, *redlatch.Held) error {
					time.Sleep(10 * time.Second)
					terms.Add(1)
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
		work.Wait()
		if n := terms.Load(); n != 3 {
			t.Errorf("%d terms, want 3", n)
		}
	})
}

func TestOneFailedRenewalChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store memstore.Store
		cut := &partitionedStore{Store: &store}
		var log events
		ctx, stop := context.WithTimeout(t.Context(), 5*time.Minute)
		defer stop()
		l := newLocker(t, cut, "a")
		var work sync.WaitGroup
		work.Go(func() {
			_ = elect.Run(ctx, l, "leader", elect.Options{Lock: redlatch.Options{TTL: ttl}, Changed: func(leads bool) { log.add("%v", leads) }},
				func(ctx context.Context, _ *redlatch.Held) error { <-ctx.Done(); return nil })
		})
		for range 20 {
			time.Sleep(10 * time.Second)
			cut.off.Store(true)
			time.Sleep(ttl / 3)
			cut.off.Store(false)
		}
		if got := log.snapshot(); !slices.Equal(got, []string{"true"}) {
			t.Errorf("the leader stepped down: %v", got)
		}
		stop()
		work.Wait()
	})
}

func TestDeposedLeaderCampaignsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store memstore.Store
		a, ops := newLocker(t, &store, "a"), newLocker(t, &store, "ops")
		var terms []uint64
		ctx, stop := context.WithTimeout(t.Context(), time.Hour)
		defer stop()
		err := elect.Run(ctx, a, "leader", elect.Options{Lock: redlatch.Options{TTL: ttl}}, func(ctx context.Context, held *redlatch.Held) error {
			terms = append(terms, held.Fence())
			if len(terms) == 3 {
				return nil // resigns
			}
			if _, err := ops.Break(ctx, "leader", redlatch.BreakOptions{By: "ops", Reason: "test"}); err != nil {
				return err
			}
			<-ctx.Done()
			return errors.New("ignored after a loss")
		})
		if err != nil {
			t.Errorf("resigned: %v", err)
		}
		if len(terms) != 3 || !slices.IsSorted(terms) {
			t.Errorf("the terms' fences are %v", terms)
		}
		if leader, err := elect.Look(t.Context(), ops, "leader"); err != nil || leader != (elect.Leader{}) {
			t.Errorf("Look after resigning = %+v, %v; want no leader", leader, err)
		}
	})
}

func TestRunErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store memstore.Store
		a := newLocker(t, &store, "a")
		want := errors.New("enough")
		if err := elect.Run(t.Context(), a, "leader", elect.Options{}, func(context.Context, *redlatch.Held) error { return want }); !errors.Is(err, want) {
			t.Errorf("Run = %v, want the error from lead", err)
		}
		if err := elect.Run(t.Context(), a, "", elect.Options{}, nil); !errors.Is(err, redlatch.ErrInvalid) {
			t.Errorf("no name: %v", err)
		}
		gone := &partitionedStore{Store: &store}
		gone.off.Store(true)
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		start := time.Now()
		if err := elect.Run(ctx, newLocker(t, gone, "b"), "leader", elect.Options{}, nil); !errors.Is(err, context.DeadlineExceeded) || time.Since(start) < time.Minute {
			t.Errorf("unavailable store: Run returned after %v with %v", time.Since(start), err)
		}
	})
}

// lateContext ends just after its deadline, as if its timer fired after that of the term's context.
type lateContext struct{ context.Context }

func (c lateContext) Deadline() (time.Time, bool) {
	by, ok := c.Context.Deadline()
	return by.Add(-time.Millisecond), ok
}

func TestDeadlineIsNotAResignation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		err := elect.Run(lateContext{ctx}, newLocker(t, memstore.New(), "a"), "leader", elect.Options{},
			func(ctx context.Context, _ *redlatch.Held) error { <-ctx.Done(); return nil })
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Run = %v, want context.DeadlineExceeded", err)
		}
	})
}

// lateReleaseStore fails all releases until the given time.
type lateReleaseStore struct {
	driver.Store

	until time.Time
}

func (d lateReleaseStore) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	if time.Now().Before(d.until) {
		return lease.Standing{}, &driver.Fault{Kind: driver.Unavailable, Err: errors.New("unreachable")}
	}
	return d.Store.Leave(ctx, name, id, ticket, seal)
}

// A release that is too late to enforce HoldAtLeast is not a loss of leadership.
func TestResignedLeaderDoesNotCampaignAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := lateReleaseStore{memstore.New(), time.Now().Add(2 * time.Second)}
		terms := 0
		err := elect.Run(t.Context(), newLocker(t, store, "a"), "job", elect.Options{Lock: redlatch.Options{TTL: time.Second, HoldAtLeast: time.Minute}},
			func(context.Context, *redlatch.Held) error { terms++; return nil })
		if err != nil || terms != 1 {
			t.Errorf("%d terms, error %v; want 1 term and no error", terms, err)
		}
	})
}

func TestFollowersObserveLeaderChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store memstore.Store
		follower := newLocker(t, &store, "f")
		ctx, stop := context.WithCancel(t.Context())
		var seen []string
		var work sync.WaitGroup
		work.Go(func() {
			for leader, err := range elect.Observe(ctx, follower, "leader", 0) {
				seen = append(seen, fmt.Sprint(leader.Name, leader.Value, err))
			}
		})
		for _, name := range []string{"a", "b"} {
			time.Sleep(5 * time.Second)
			done := errors.New("done")
			_ = elect.Run(t.Context(), newLocker(t, &store, name), "leader", elect.Options{Lock: redlatch.Options{Note: " at " + name + ":1"}},
				func(context.Context, *redlatch.Held) error { time.Sleep(5 * time.Second); return done })
		}
		time.Sleep(5 * time.Second)
		stop()
		work.Wait()
		if want := []string{"<nil>", "a at a:1<nil>", "<nil>", "b at b:1<nil>", "<nil>"}; !slices.Equal(seen, want) {
			t.Errorf("seen %q, want %q", seen, want)
		}
	})
}

func TestCandidateLabel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store memstore.Store
		a := newLocker(t, &store, "a")
		o := elect.Options{Lock: redlatch.Options{Labels: map[string]string{"team": "bi"}}}
		err := elect.Run(t.Context(), a, "leader", o, func(ctx context.Context, held *redlatch.Held) error {
			if owner := held.Owner(); !elect.Candidate(owner) || owner.Labels["team"] != "bi" {
				t.Errorf("the leader's labels are %v", owner.Labels)
			}
			return nil
		})
		if err != nil || len(o.Lock.Labels) != 1 {
			t.Errorf("%v; the caller's labels are %v", err, o.Lock.Labels)
		}
		held, err := a.TryLock(t.Context(), "other", o.Lock)
		if err != nil {
			t.Fatal(err)
		}
		if elect.Candidate(held.Owner()) {
			t.Errorf("an ordinary holder is a candidate: labels %v", held.Owner().Labels)
		}
		_ = held.Unlock()
	})
}

func TestRunReportsClosedLocker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLocker(t, new(memstore.Store), "a")
		err := elect.Run(t.Context(), l, "x", elect.Options{}, func(ctx context.Context, _ *redlatch.Held) error {
			go func() { _ = l.Close(context.Background()) }()
			<-ctx.Done()
			return nil
		})
		if !errors.Is(err, redlatch.ErrClosed) {
			t.Errorf("Run = %v, want ErrClosed", err)
		}
	})
}

func TestAPanicResigns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store memstore.Store
		a := newLocker(t, &store, "a")
		func() {
			defer func() {
				if recover() != "oh" {
					t.Error("the panic was not propagated")
				}
			}()
			_ = elect.Run(t.Context(), a, "leader", elect.Options{}, func(context.Context, *redlatch.Held) error { panic("oh") })
		}()
		if leader, err := elect.Look(t.Context(), a, "leader"); err != nil || leader.Name != "" {
			t.Errorf("Look = %+v, %v; want no leader", leader, err)
		}
	})
}

// Changed(false) returns before the next term begins, so it can release the leader's resources,
// such as an address or a file.
func TestResignationIsReportedBeforeNextTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store memstore.Store
		var log events
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		var work sync.WaitGroup
		for _, name := range []string{"a", "b", "c"} {
			work.Go(func() {
				o := elect.Options{Changed: func(leads bool) {
					if !leads {
						time.Sleep(time.Second) // simulates releasing an address
					}
					log.add("%v", leads)
				}}
				_ = elect.Run(ctx, newLocker(t, &store, name), "leader", o, func(context.Context, *redlatch.Held) error { return nil })
			})
		}
		work.Wait()
		if got := log.snapshot(); !slices.Equal(got, []string{"true", "false", "true", "false", "true", "false"}) {
			t.Errorf("events = %v, want alternating true and false", got)
		}
		func() {
			defer func() { _ = recover() }()
			_ = elect.Run(t.Context(), newLocker(t, &store, "d"), "leader", elect.Options{Changed: func(bool) { panic("oh") }}, nil)
		}()
		if leader, err := elect.Look(t.Context(), newLocker(t, &store, "e"), "leader"); err != nil || leader.Name != "" {
			t.Errorf("Look after Changed panicked = %+v, %v; want no leader", leader, err)
		}
	})
}

func TestOutageInLeadDoesNotEndTheCampaign(t *testing.T) {
	fault := &driver.Fault{Kind: driver.Unavailable, Err: errors.New("unreachable")}
	for _, tt := range []struct {
		name  string
		fail  func(context.Context, *redlatch.Locker, *redlatch.Held) error
		terms int
	}{
		{"renewal", func(ctx context.Context, _ *redlatch.Locker, held *redlatch.Held) error {
			return held.Renew(ctx, 0)
		}, 2},
		{"guard", func(context.Context, *redlatch.Locker, *redlatch.Held) error {
			return fmt.Errorf("tick: %w", fault)
		}, 2},
		{"another lock", func(ctx context.Context, locks *redlatch.Locker, _ *redlatch.Held) error {
			_, err := locks.TryLock(ctx, "other", redlatch.Options{})
			return err
		}, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			store := &partitionedStore{Store: memstore.New()}
			locks := newLocker(t, store, "a")
			defer func() { _ = locks.Close(t.Context()) }()
			terms := 0
			err := elect.Run(t.Context(), locks, "x", elect.Options{}, func(ctx context.Context, held *redlatch.Held) error {
				terms++
				if terms > 1 {
					return nil
				}
				store.off.Store(true)
				defer store.off.Store(false)
				return tt.fail(ctx, locks, held)
			})
			if terms != tt.terms || (err == nil) != (tt.terms == 2) {
				t.Errorf("%s: Run returned %v after %d terms, want %d", tt.name, err, terms, tt.terms)
			}
		})
	}
}

func TestLossDuringACallbackStartsNoWork(t *testing.T) {
	tests := []struct {
		slowCallback string
		want         []string
	}{
		{"Acquired", []string{"changed to true", "leads", "changed to false"}},
		{"Changed", []string{"changed to true", "changed to false", "changed to true", "leads", "changed to false"}},
	}
	for _, tt := range tests {
		t.Run(tt.slowCallback, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if got := campaignWithLossDuring(t, tt.slowCallback); !slices.Equal(got, tt.want) {
					t.Errorf("the events are %q, want %q", got, tt.want)
				}
			})
		})
	}
}

// campaignWithLossDuring runs a campaign whose first lease expires during the named callback. The
// leader resigns as soon as it leads.
func campaignWithLossDuring(t *testing.T, slowCallback string) []string {
	store := &partitionedStore{Store: memstore.New()}
	loseLockOnce := sync.OnceFunc(func() {
		store.off.Store(true)
		time.Sleep(2 * redlatch.DefaultTTL)
		store.off.Store(false)
	})
	enter := func(callback string) {
		if callback == slowCallback {
			loseLockOnce()
		}
	}
	locks, err := redlatch.New(store, redlatch.Config{Observer: redlatch.Observer{Acquired: func(redlatch.Event) { enter("Acquired") }}})
	if err != nil {
		t.Fatal(err)
	}
	var log events
	changed := func(leads bool) {
		log.add("changed to %v", leads)
		enter("Changed")
	}
	err = elect.Run(t.Context(), locks, "leader", elect.Options{Changed: changed}, func(context.Context, *redlatch.Held) error {
		log.add("leads")
		return nil
	})
	if err != nil {
		t.Errorf("Run = %v, want nil", err)
	}
	return log.snapshot()
}

func TestLongTermResetsTheBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const shortTerms = 10 // enough to reach the longest backoff
		var store memstore.Store
		locks, ops := newLocker(t, &store, "a"), newLocker(t, &store, "ops")
		terms := 0
		var lastEnded time.Time
		err := elect.Run(t.Context(), locks, "leader", elect.Options{Lock: redlatch.Options{TTL: ttl}}, func(ctx context.Context, _ *redlatch.Held) error {
			terms++
			if terms > shortTerms+1 {
				return nil // resigns
			}
			if terms > shortTerms {
				time.Sleep(2 * redlatch.DefaultTTL)
			}
			if _, err := ops.Break(ctx, "leader", redlatch.BreakOptions{By: "ops", Reason: "test"}); err != nil {
				return err
			}
			<-ctx.Done()
			lastEnded = time.Now()
			return nil
		})
		if pause := time.Since(lastEnded); err != nil || pause > time.Second {
			t.Errorf("Run returned %v; the pause after a long term was %v, want at most 1s", err, pause)
		}
	})
}
