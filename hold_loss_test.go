package redlatch_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/degrade"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/quorum"
)

// flushable is a store that can lose all its data without waking its waiters.
type flushable struct {
	driver.Store // the original data

	current atomic.Pointer[memstore.Store]
	notices driver.Notices
}

func newFlushable() *flushable {
	s := new(flushable)
	s.flush()
	s.Store = s.current.Load()
	s.Store.Notify(s.notices.Tell)
	return s
}

func (s *flushable) flush() { s.current.Store(memstore.New()) }

func (s *flushable) Notify(f func(driver.Notice)) func() { return s.notices.Notify(f) }

func (s *flushable) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	st, err := s.current.Load().Join(ctx, name, c)
	st.Node.Durable = true // so that it can vote immediately
	return st, err
}

func (s *flushable) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	return s.current.Load().Renew(ctx, refs)
}

func (s *flushable) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	return s.current.Load().Leave(ctx, name, id, ticket, seal)
}

func (s *flushable) Wait(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	return s.current.Load().Wait(ctx, name, id, rev)
}

// lossScenario is a hold with a goroutine of the same Locker waiting behind it.
type lossScenario struct {
	held    *redlatch.Held
	waiter  <-chan lockResult
	other   *redlatch.Locker // another process
	servers []*flushable
	links   []*faultyStore // between the holder and the servers
}

// takeOver erases the servers' data and lets the other process acquire the lock.
func (s *lossScenario) takeOver(t *testing.T) {
	for _, server := range s.servers {
		server.flush()
	}
	must(s.other.TryLock(t.Context(), "x", redlatch.Options{}))
}

// lockPath is one way in which a goroutine comes to hold a lock.
type lockPath struct {
	servers int
	earlier int // holds of the same Locker that precede it
	open    func(servers []driver.Store) (driver.Store, error)
}

func openPlain(servers []driver.Store) (driver.Store, error) { return servers[0], nil }

var lockPaths = map[string]lockPath{
	"plain":           {1, 0, openPlain},
	"first of a turn": {1, 1, openPlain},
	"handed off":      {1, 2, openPlain},
	"degrade": {1, 0, func(s []driver.Store) (driver.Store, error) {
		return degrade.New(s[0], memstore.New(), degrade.Options{})
	}},
	"quorum": {3, 0, func(s []driver.Store) (driver.Store, error) {
		return quorum.New([]quorum.Member{{Name: "a", Store: s[0]}, {Name: "b", Store: s[1]}, {Name: "c", Store: s[2]}}, quorum.Options{})
	}},
}

func (p lockPath) locker(t *testing.T, servers []driver.Store) *redlatch.Locker {
	store, err := p.open(servers)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	return locker(t, store, redlatch.Config{KeepOnClose: true})
}

func (p lockPath) start(t *testing.T) *lossScenario {
	s := new(lossScenario)
	var direct, linked []driver.Store
	for range p.servers {
		server := newFlushable()
		link := &faultyStore{Store: server}
		s.servers, s.links = append(s.servers, server), append(s.links, link)
		direct, linked = append(direct, server), append(linked, link)
	}
	l := p.locker(t, linked)
	s.other = p.locker(t, direct)
	s.held = mustLock(t, l, "x", redlatch.Options{})
	next := startWaiters(t, l, p.earlier, redlatch.Options{})
	s.waiter = startLock(t.Context(), l, redlatch.Options{MaxWait: time.Minute})
	for range p.earlier {
		mustUnlock(t, s.held)
		s.held = <-next
	}
	synctest.Wait()
	return s
}

func onEveryPath(t *testing.T, test func(*testing.T, *lossScenario)) {
	for name, path := range lockPaths {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, path.start(t)) })
		})
	}
}

func mustLoseWithin(t *testing.T, held *redlatch.Held, limit time.Duration, why lease.Why) {
	t.Helper()
	start := time.Now()
	if loss := awaitLoss(t, held); loss.Why != why || time.Since(start) > limit {
		t.Errorf("lost after %v (%v), want reason %d within %v", time.Since(start), &loss, why, limit)
	}
	mustBe(t, held.Unlock(), redlatch.ErrLost)
}

func TestLostLockIsNotHandedOff(t *testing.T) {
	onEveryPath(t, func(t *testing.T, s *lossScenario) {
		time.Sleep(time.Second)
		s.takeOver(t)
		time.Sleep(21 * time.Millisecond)
		mustBe(t, s.held.Unlock(), redlatch.ErrLost)
		mustBe(t, (<-s.waiter).err, redlatch.ErrHeld)
	})
}

func TestLockIsNotHandedOffAfterARestartNotice(t *testing.T) {
	onEveryPath(t, func(t *testing.T, s *lossScenario) {
		s.takeOver(t)
		s.servers[0].notices.Tell(driver.Notice{})
		mustBe(t, s.held.Unlock(), redlatch.ErrLost)
		mustBe(t, (<-s.waiter).err, redlatch.ErrHeld)
	})
}

// startRenewal returns once the servers have applied a renewal, whose responses arrive after delay.
func (s *lossScenario) startRenewal(delay time.Duration) {
	for _, link := range s.links {
		link.set(func(m *faultyStore) { m.late = delay })
	}
	s.servers[0].notices.Tell(driver.Notice{})
	synctest.Wait()
}

func TestUnlockReportsALossThatARenewalInFlightFound(t *testing.T) {
	onEveryPath(t, func(t *testing.T, s *lossScenario) {
		s.takeOver(t)
		s.startRenewal(time.Millisecond)
		mustBe(t, s.held.Unlock(), redlatch.ErrLost)
		mustBe(t, (<-s.waiter).err, redlatch.ErrHeld)
	})
}

func TestLossInFlightOutranksAFailedRelease(t *testing.T) {
	onEveryPath(t, func(t *testing.T, s *lossScenario) {
		s.takeOver(t)
		s.startRenewal(time.Millisecond)
		for _, link := range s.links {
			link.set(func(m *faultyStore) { m.down = true })
		}
		mustBe(t, s.held.Unlock(), redlatch.ErrLost)
		mustBe(t, s.held.Unlock(), redlatch.ErrNotHeld)
	})
}

// A repeated release cannot tell whether the claim was lost or its first attempt removed it.
func TestLossInFlightOutranksAnAmbiguousRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := newFlushable()
		link := &faultyStore{Store: server}
		var leaves int
		link.before = func(_ context.Context, verb string) {
			switch verb {
			case "renew":
				time.Sleep(time.Second)
			case "leave":
				leaves++
				link.set(func(m *faultyStore) { m.mute = leaves == 1 })
			}
		}
		held := mustLock(t, locker(t, link, redlatch.Config{}), "x", redlatch.Options{})
		server.flush()
		time.Sleep(redlatch.DefaultTTL / 3) // the first renewal is in flight
		mustBe(t, held.Unlock(), redlatch.ErrLost)
	})
}

func TestRenewOfALostHoldFailsBesideUnlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := newFlushable()
		link := &faultyStore{Store: server, before: func(_ context.Context, verb string) {
			if verb == "renew" {
				time.Sleep(time.Second)
			}
		}}
		held := mustLock(t, locker(t, uncancelable{link}, redlatch.Config{}), "x", redlatch.Options{})
		server.flush()
		renewed := make(chan error, 1)
		go func() { renewed <- held.Renew(t.Context(), 0) }()
		synctest.Wait()
		mustBe(t, held.Unlock(), redlatch.ErrLost)
		mustBe(t, <-renewed, redlatch.ErrNotHeld)
	})
}

// uncancelable is a store whose renewals get their response although their context has ended.
type uncancelable struct{ driver.Store }

func (s uncancelable) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	return s.Store.Renew(context.WithoutCancel(ctx), refs)
}

func TestExpiryAfterUnlockBeganIsNotALoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := newFlushable()
		const ttl = time.Second
		link := &faultyStore{Store: server, before: func(_ context.Context, verb string) {
			if verb == "renew" {
				time.Sleep(2 * ttl)
			}
		}}
		held := mustLock(t, locker(t, uncancelable{link}, redlatch.Config{}), "x", redlatch.Options{TTL: ttl})
		server.notices.Tell(driver.Notice{})
		synctest.Wait()
		mustUnlock(t, held)
	})
}

func TestRestartNoticeEndsTheHoldOnEveryPath(t *testing.T) {
	onEveryPath(t, func(t *testing.T, s *lossScenario) {
		s.takeOver(t)
		s.servers[0].notices.Tell(driver.Notice{})
		mustLoseWithin(t, s.held, 0, lease.Taken)
	})
}

func TestRenewalDetectsLossOnEveryPath(t *testing.T) {
	onEveryPath(t, func(t *testing.T, s *lossScenario) {
		s.takeOver(t)
		mustLoseWithin(t, s.held, redlatch.DefaultTTL/3, lease.Taken)
	})
}

func TestBreakEndsTheHoldOnEveryPath(t *testing.T) {
	onEveryPath(t, func(t *testing.T, s *lossScenario) {
		if _, err := s.other.Break(t.Context(), "x", redlatch.BreakOptions{}); err != nil {
			t.Fatal(err)
		}
		mustLoseWithin(t, s.held, 0, lease.Broken)
	})
}

func TestPartitionEndsTheHoldOnEveryPath(t *testing.T) {
	onEveryPath(t, func(t *testing.T, s *lossScenario) {
		for _, link := range s.links {
			link.set(func(m *faultyStore) { m.down = true })
		}
		mustLoseWithin(t, s.held, trustOf(redlatch.DefaultTTL), lease.Unreachable)
	})
}

// unreadable is a store in which other data has replaced every lock.
type unreadable struct{ driver.Store }

func (unreadable) Inspect(context.Context, string) (lease.Queue, error) {
	return lease.Queue{}, &driver.Fault{Kind: driver.Misplaced, Err: errors.New("wrong type")}
}

func TestOverwrittenLockIsLost(t *testing.T) {
	l := locker(t, unreadable{memstore.New()}, redlatch.Config{})
	token := lease.Token{ID: lease.NewID(), Ticket: 1}.String()
	_, err := l.Resume(t.Context(), "x", token, redlatch.Options{})
	mustBe(t, err, redlatch.ErrLost)
	mustBe(t, l.Release(t.Context(), "x", token), redlatch.ErrNotHeld)
}

// overwritten responds to renewals as if another library had replaced the lock.
type overwritten struct{ driver.Store }

func (overwritten) Renew(_ context.Context, refs []driver.Ref) []driver.Outcome {
	gone := lease.Standing{State: lease.Gone, Holder: &lease.Holder{Foreign: "theirs"}}
	return slices.Repeat([]driver.Outcome{{Standing: gone}}, len(refs))
}

func TestLossToAnotherProgramIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := locker(t, overwritten{memstore.New()}, redlatch.Config{})
		if loss := awaitLoss(t, mustLock(t, l, "x", redlatch.Options{})); loss.Why != lease.Taken || loss.By != "another program" {
			t.Errorf("lost because %v, want taken by another program", &loss)
		}
	})
}

// The first two holds are deleted from the store, and the release of the second one fails.
func TestEarlierHoldsDoNotDisturbTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		o := redlatch.Options{TTL: ttl}
		lost := mustLock(t, a, "x", o)
		must(m.Store.Leave(t.Context(), "x", tokenOf(t, lost).ID, 0, lease.Seal{}))
		unreleased := mustLock(t, a, "x", redlatch.Options{TTL: time.Hour})
		awaitLoss(t, lost)
		m.set(func(m *faultyStore) { m.down = true })
		mustBe(t, unreleased.Unlock(), redlatch.ErrUnavailable)
		must(m.Store.Leave(t.Context(), "x", tokenOf(t, unreleased).ID, 0, lease.Seal{}))
		m.set(func(m *faultyStore) { m.down = false })

		held := mustLock(t, a, "x", o)
		mustBe(t, lost.Unlock(), redlatch.ErrLost)
		_ = unreleased.Unlock() // the background retry may have finished first
		time.Sleep(3 * ttl)
		if !held.Valid() {
			t.Errorf("the last hold ended: %v", context.Cause(held.Context()))
		}
		mustUnlock(t, held)
	})
}

func TestMarkLostEndsTheHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{})
		held.MarkLost()
		if held.Valid() {
			t.Error("the hold is still valid")
		}
		mustBe(t, context.Cause(held.Context()), redlatch.ErrLost)
		mustBe(t, held.Unlock(), redlatch.ErrLost)

		held = mustLock(t, b, "x", redlatch.Options{MaxWait: time.Second})
		mustUnlock(t, held)
		held.MarkLost()
		mustNotBe(t, context.Cause(held.Context()), redlatch.ErrLost)
	})
}
