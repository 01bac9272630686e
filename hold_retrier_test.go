package redlatch_test

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

func TestRule5AFailedAcquireLeavesNothingBehind(t *testing.T) {
	for _, how := range []struct {
		name string
		set  func(m *faultyStore)
	}{
		{"the join's reply is lost", func(m *faultyStore) { m.mute = true }},
		{"the join hangs until the caller gives up", func(m *faultyStore) { m.late = 10 * time.Second }},
		{"the store fails after the join", func(m *faultyStore) {
			m.mute = true
			m.before = func(_ context.Context, verb string) {
				if verb == "leave" {
					m.set(func(m *faultyStore) { m.down = true })
				}
			}
		}},
	} {
		t.Run(how.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b, m := pair(t)
				m.set(how.set)
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				defer cancel()
				start := time.Now()
				_, err := a.Lock(ctx, "x", redlatch.Options{TTL: time.Minute})
				mustBe(t, err, redlatch.ErrUnavailable)
				mustNotBe(t, err, redlatch.ErrHeld)
				if took := time.Since(start); took > 150*time.Millisecond {
					t.Errorf("a call with 100ms took %v", took)
				}
				if m.before != nil {
					time.Sleep(20 * time.Second)
				}
				m.set(func(m *faultyStore) { m.mute, m.late, m.down, m.before = false, 0, false, nil })
				mustBeFreeSoon(t, b, "x")
			})
		})
	}
}

func TestRule5ACancelledWaitLeavesNoClaimInTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		held := mustLock(t, b, "x", redlatch.Options{})
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		_, err := a.Lock(ctx, "x", redlatch.Options{})
		mustBe(t, err, context.Canceled, redlatch.ErrHeld)
		q, err := b.Inspect(t.Context(), "x")
		if err != nil || len(q.Waiters()) != 0 {
			t.Errorf("%d waiters after the only one gave up (%v)", len(q.Waiters()), err)
		}
		mustUnlock(t, held)
	})
}

// A rejected TryLock must be withdrawn only if a duplicate may be in flight. Unnecessary Leave
// calls would add load to a host that is already slow.
func TestRule5BusyClaimIsWithdrawnOnlyIfDuplicatesArePossible(t *testing.T) {
	for _, sendsAgain := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			m := &faultyStore{Store: memstore.New(), again: sendsAgain}
			a, b := locker(t, m, redlatch.Config{}), locker(t, m, redlatch.Config{})
			held := mustLock(t, a, "x", redlatch.Options{})
			if _, err := b.TryLock(t.Context(), "x", redlatch.Options{}); !errors.Is(err, redlatch.ErrHeld) {
				t.Fatal(err)
			}
			if err := b.Close(t.Context()); err != nil {
				t.Error(err)
			}
			if left := m.leaves.Load() > 0; left != sendsAgain {
				t.Errorf("duplicates possible: %v; withdrawn: %v", sendsAgain, left)
			}
			mustUnlock(t, held)
		})
	}
}

// A waiting claim is renewed, so its withdrawal must be retried for a TTL from the end of the wait.
func TestCanceledLongWaitLeavesNoClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		held := mustLock(t, b, "x", redlatch.Options{})
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(2*time.Minute, func() {
			m.set(func(m *faultyStore) { m.down = true })
			cancel()
		})
		_, err := a.Lock(ctx, "x", redlatch.Options{TTL: time.Minute})
		mustBe(t, err, context.Canceled)
		time.Sleep(5 * time.Second) // longer than the minimum that every withdrawal gets
		m.set(func(m *faultyStore) { m.down = false })
		mustUnlock(t, held)
		mustBeFreeSoon(t, b, "x")
	})
}

func TestRule4FailedReleaseIsRetriedInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
		m.set(func(m *faultyStore) { m.down = true })
		mustBe(t, held.Unlock(), redlatch.ErrUnavailable)
		time.Sleep(20 * time.Second) // the retries must continue throughout
		m.set(func(m *faultyStore) { m.down = false })
		mustUnlock(t, mustLock(t, b, "x", redlatch.Options{MaxWait: 200 * time.Millisecond}))
	})
}

// Unacknowledged renewals may have been applied, so the lock can outlast its trust.
func TestReleaseIsRetriedWhileTheLeaseMayExist(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
		m.set(func(m *faultyStore) { m.mute = true })
		time.Sleep(50 * time.Second)
		m.set(func(m *faultyStore) { m.down = true })
		mustBe(t, held.Unlock(), redlatch.ErrUnavailable)
		time.Sleep(20 * time.Second)
		m.set(func(m *faultyStore) { m.down, m.mute = false, false })
		mustBeFreeSoon(t, b, "x")
	})
}

// A renewal between the retries of a release would extend a lock that has no holder.
func TestAFailedReleaseIsNotFollowedByARenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
		m.set(func(m *faultyStore) { m.down = true })
		mustBe(t, held.Unlock(), redlatch.ErrUnavailable)
		before := m.refs.Load()
		mustBe(t, held.Renew(t.Context(), 0), redlatch.ErrNotHeld)
		mustBe(t, held.Renew(t.Context(), 2*time.Minute), redlatch.ErrNotHeld)
		if after := m.refs.Load(); after != before {
			t.Errorf("%d renewals after Unlock", after-before)
		}
		m.set(func(m *faultyStore) { m.down = false })
		mustUnlock(t, held)
	})
}

// failAcquires makes n acquisitions fail against a hung store.
func failAcquires(t *testing.T, l *redlatch.Locker, m *faultyStore, n int, ttl time.Duration) {
	m.set(func(m *faultyStore) { m.hung = true })
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() {
			_, err := l.Lock(t.Context(), strconv.Itoa(i), redlatch.Options{TTL: ttl, MaxWait: 200 * time.Millisecond})
			mustBe(t, err, redlatch.ErrUnavailable)
		})
	}
	all.Wait()
}

func TestPendingReleasesExpireWithTheirLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		failAcquires(t, a, m, 200, time.Second)
		time.Sleep(10 * time.Second)
		before := m.leaves.Load()
		time.Sleep(time.Minute)
		if n := m.leaves.Load() - before; n > 0 {
			t.Errorf("%d releases were sent for expired claims", n)
		}
	})
}

func TestCloseDoesNotWaitForAnOutageToEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		failAcquires(t, a, m, 200, time.Minute)
		start := time.Now()
		if err := a.Close(t.Context()); err != nil || time.Since(start) > 3*time.Second {
			t.Errorf("Close returned %v after %v", err, time.Since(start))
		}
	})
}

func TestCloseFinishesPendingReleasesOnASlowStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		failAcquires(t, a, m, 200, time.Minute)
		m.set(func(m *faultyStore) { m.hung, m.late = false, 500*time.Millisecond })
		before := m.leaves.Load()
		if err := a.Close(t.Context()); err != nil || m.leaves.Load()-before != 200 {
			t.Errorf("Close returned %v after %d of 200 releases", err, m.leaves.Load()-before)
		}
	})
}

func TestReleaseCarriesTheCallersContextValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type key struct{}
		a, _, m := pair(t)
		ctx, cancel := context.WithCancel(context.WithValue(t.Context(), key{}, "span"))
		held := must(a.Lock(ctx, "x", redlatch.Options{}))
		cancel()
		var value any
		var cause error
		m.set(func(m *faultyStore) {
			m.before = func(ctx context.Context, _ string) { value, cause = ctx.Value(key{}), context.Cause(ctx) }
		})
		mustUnlock(t, held)
		if value != "span" || cause != nil {
			t.Errorf("the release's context has value %v and cause %v", value, cause)
		}
	})
}

func TestCloseDuringAnOutageIsBoundedForAnyNumberOfLocks(t *testing.T) {
	for name, tt := range map[string]struct {
		outage time.Duration // before Close
		keep   bool
		want   error
	}{
		"held":        {want: redlatch.ErrUnavailable},
		"renewing":    {outage: 11 * time.Second, want: redlatch.ErrUnavailable},
		"lost":        {outage: time.Minute},
		"KeepOnClose": {outage: 11 * time.Second, keep: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := &faultyStore{Store: memstore.New()}
				l := must(redlatch.New(m, redlatch.Config{KeepOnClose: tt.keep}))
				for i := range 1000 {
					mustLock(t, l, strconv.Itoa(i), redlatch.Options{})
				}
				m.set(func(m *faultyStore) { m.hung = true })
				time.Sleep(tt.outage)
				start := time.Now()
				err := l.Close(t.Context())
				// Close may wait for a renewal, a release, another lock's renewal and the retrier, in that
				// order. Releasing every lock would take minutes.
				const limit = 4 * lease.CallTimeout
				if took := time.Since(start); !errors.Is(err, tt.want) || took > limit {
					t.Errorf("Close returned %.100v after %v, want %v within %v", err, took, tt.want, limit)
				}
			})
		})
	}
}

func TestCloseReleasesAllLocksIfTheStoreRecovers(t *testing.T) {
	for outage, want := range map[time.Duration]error{time.Second: nil, 6 * time.Second: redlatch.ErrUnavailable} {
		synctest.Test(t, func(t *testing.T) {
			m := &faultyStore{Store: memstore.New()}
			l := must(redlatch.New(m, redlatch.Config{}))
			for i := range 500 {
				mustLock(t, l, strconv.Itoa(i), redlatch.Options{TTL: time.Hour})
			}
			m.set(func(m *faultyStore) { m.down, m.late = true, 500*time.Millisecond })
			time.AfterFunc(outage, func() { m.set(func(m *faultyStore) { m.down = false }) })
			mustBe(t, l.Close(t.Context()), want)
			for name, err := range m.Names(t.Context(), "") {
				t.Fatalf("after an outage of %v, %s is still locked (error: %v)", outage, name, err)
			}
		})
	}
}

func TestCrowdThatGivesUpLeavesTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		m.set(func(m *faultyStore) { m.late = 20 * time.Millisecond })
		writer := mustLock(t, b, "x", redlatch.Options{})
		for _, err := range lockTogether(t, a, 300, redlatch.Options{Shared: true, MaxWait: 50 * time.Millisecond}) {
			mustBe(t, err, redlatch.ErrHeld)
		}
		mustUnlock(t, writer)
		mustBeFreeSoon(t, b, "x")
	})
}

// mustLeaveAFewAtATime lets the store respond, and limits the n pending withdrawals per round trip.
func mustLeaveAFewAtATime(t *testing.T, m *faultyStore, n, limit int64) {
	t.Helper()
	const latency = 20 * time.Millisecond
	m.leaves.Store(0)
	m.set(func(m *faultyStore) { m.down, m.hung, m.late = false, false, latency })
	for sent, start := int64(0), time.Now(); sent < n; {
		time.Sleep(latency)
		synctest.Wait()
		recent := m.leaves.Swap(0)
		sent += recent
		if recent > limit || time.Since(start) > time.Minute {
			t.Fatalf("%d withdrawals within %v, and %d of %d in total", recent, latency, sent, n)
		}
	}
}

func TestEndOfAnOutageCausesNoBurst(t *testing.T) {
	for name, fault := range map[string]func(*faultyStore){
		"down": func(m *faultyStore) { m.down = true },
		"hung": func(m *faultyStore) { m.hung = true },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, _, m := pair(t)
				m.set(fault)
				readers := redlatch.Options{Shared: true, MaxWait: time.Millisecond}
				lockTogether(t, a, 150, readers)
				time.Sleep(2 * time.Second)
				lockTogether(t, a, 150, readers)
				mustLeaveAFewAtATime(t, m, 300, 16)
			})
		})
	}
}

// They share no write, so they would fill the connections that releases need.
func TestWithdrawalsOfDifferentNamesCauseNoBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		m.set(func(m *faultyStore) { m.late = 200 * time.Millisecond })
		var callers sync.WaitGroup
		for i := range 100 {
			callers.Go(func() {
				_, err := a.Lock(t.Context(), strconv.Itoa(i), redlatch.Options{MaxWait: time.Millisecond})
				mustBe(t, err, redlatch.ErrUnavailable)
			})
		}
		callers.Wait()
		mustLeaveAFewAtATime(t, m, 100-8, 16)
	})
}

// Redis needs a connection for each withdrawal, so a large group would delay the calls for other names.
func TestWithdrawalsHaveSmallGroupsWhereClaimsLeaveByThemselves(t *testing.T) {
	for _, store := range []driver.Store{finalStore{Store: memstore.New()}, unqueued{memstore.New()}} {
		synctest.Test(t, func(t *testing.T) {
			m := &faultyStore{Store: store, late: 200 * time.Millisecond}
			lockTogether(t, locker(t, m, redlatch.Config{}), 100, redlatch.Options{Shared: true, MaxWait: time.Millisecond})
			mustLeaveAFewAtATime(t, m, 100-m.leaves.Load(), 48)
		})
	}
}
