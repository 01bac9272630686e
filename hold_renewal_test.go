package redlatch_test

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"regexp"
	"runtime"
	"strings"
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

func TestRule1TrustEndsBeforeTheLeaseDuringAnOutage(t *testing.T) {
	for _, how := range []struct {
		name string
		set  func(m *faultyStore)
	}{
		{"the calls fail", func(m *faultyStore) { m.down = true }},
		{"the calls hang", func(m *faultyStore) { m.hung = true }},
	} {
		t.Run(how.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b, m := pair(t)
				held := mustLock(t, a, "x", redlatch.Options{TTL: ttl})
				start := time.Now()
				m.set(how.set)

				got := make(chan time.Duration)
				go func() {
					other := mustLock(t, b, "x", redlatch.Options{TTL: ttl})
					got <- time.Since(start)
					mustUnlock(t, other)
				}()
				loss := awaitLoss(t, held)
				if ended := time.Since(start); ended != trustOf(ttl) {
					t.Errorf("the context ended after %v, want %v", ended, trustOf(ttl))
				}
				if after := <-got; after < ttl {
					t.Errorf("the other process acquired the lock after %v", after)
				}
				if loss.Why != lease.Unreachable || loss.Cause == nil {
					t.Errorf("lost because %v, want unreachable with a cause", &loss)
				}
				mustBe(t, held.Unlock(), redlatch.ErrLost)
			})
		})
	}
}

func TestRule1UnacknowledgedRenewalExtendsNoTrust(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: ttl})
		start := time.Now()
		m.set(func(m *faultyStore) { m.mute = true })
		awaitLoss(t, held)
		if ended := time.Since(start); ended != trustOf(ttl) {
			t.Errorf("the context ended after %v, want %v: only acknowledged renewals count", ended, trustOf(ttl))
		}
		m.set(func(m *faultyStore) { m.mute = false })
		mustBe(t, held.Unlock(), redlatch.ErrLost)
	})
}

func TestRule1TrustCountsFromTheSendNotFromTheReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		m.set(func(m *faultyStore) { m.late = 400 * time.Millisecond })
		sent := time.Now()
		held := mustLock(t, a, "x", redlatch.Options{TTL: ttl, NoRenew: true})
		if until := held.Until().Sub(sent); until != trustOf(ttl) {
			t.Errorf("trusted until %v after the send, want %v", until, trustOf(ttl))
		}
		awaitLoss(t, held)
		if ended := time.Since(sent); ended != trustOf(ttl) {
			t.Errorf("the context ended %v after the send, want %v", ended, trustOf(ttl))
		}
		mustBe(t, held.Unlock(), redlatch.ErrLost)

		held = mustLock(t, a, "y", redlatch.Options{TTL: ttl})
		renewal := make(chan time.Time, 1)
		m.set(func(m *faultyStore) {
			m.before = func(_ context.Context, verb string) {
				if verb == "renew" {
					renewal <- time.Now()
				}
			}
		})
		before := held.Until()
		sent = <-renewal
		time.Sleep(399 * time.Millisecond)
		if until := held.Until(); until != before {
			t.Errorf("trust grew by %v before the renewal was acknowledged", until.Sub(before))
		}
		time.Sleep(2 * time.Millisecond)
		synctest.Wait()
		if until := held.Until().Sub(sent); until != trustOf(ttl) {
			t.Errorf("trusted until %v after the renewal was sent, want %v", until, trustOf(ttl))
		}
		mustUnlock(t, held)
	})
}

// While an Observer is blocked, expired holds must still become invalid and others must still be
// renewed.
func TestRule1ASlowObserverDelaysNoLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		block := make(chan struct{})
		l := locker(t, memstore.New(), redlatch.Config{Observer: redlatch.Observer{
			Lost: func(redlatch.Event) { <-block },
		}})
		over := []*redlatch.Held{
			mustLock(t, l, "first", redlatch.Options{TTL: time.Second, NoRenew: true}),
			mustLock(t, l, "x", redlatch.Options{TTL: ttl, NoRenew: true}),
			mustLock(t, l, "y", redlatch.Options{TTL: ttl, NoRenew: true}),
		}
		renewed := mustLock(t, l, "renewed", redlatch.Options{TTL: ttl})
		time.Sleep(ttl)
		synctest.Wait()
		for _, held := range over {
			select {
			case <-held.Context().Done():
			default:
				t.Errorf("the context of %s has not ended", held.Name())
			}
			if held.Valid() {
				t.Errorf("%s is valid after its lease", held.Name())
			}
		}
		time.Sleep(10 * ttl)
		if !renewed.Valid() {
			t.Error("a hold was not renewed while an observer was slow")
		}
		close(block)
		mustUnlock(t, renewed)
		for _, held := range over {
			mustBe(t, held.Unlock(), redlatch.ErrLost)
		}
	})
}

func TestRule2TheHoldEndsAcrossASuspend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: time.Hour})
		quiet := mustLock(t, a, "y", redlatch.Options{TTL: time.Hour})
		synctest.Wait()              // all timers are set
		elapsed.Sleep(2 * time.Hour) // timers do not advance during a suspend
		if held.Valid() {
			t.Error("still valid after the machine slept through the lease")
		}
		if held.Context().Err() == nil {
			t.Error("Err is nil after the machine slept through the lease")
		}
		woke := time.Now()
		if loss := awaitLoss(t, quiet); loss.Why != lease.Expired { // only the timer can detect this one
			t.Errorf("lost because %v, want expired", &loss)
		}
		if took := time.Since(woke); took > time.Second {
			t.Errorf("notified %v after the machine resumed, want at most 1s", took)
		}
	})
}

func TestRule8RenewalContinuesAfterErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: ttl})
		for range 10 {
			m.set(func(m *faultyStore) { m.down = true })
			time.Sleep(ttl * 6 / 10)
			m.set(func(m *faultyStore) { m.down = false })
			time.Sleep(ttl * 4 / 10)
		}
		if !held.Valid() {
			t.Errorf("lost although the store always recovered in time: %v", context.Cause(held.Context()))
		}
		mustUnlock(t, held)
	})
}

func TestRule8RenewalNeverRevivesALostHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: ttl})
		if _, err := m.Store.Leave(t.Context(), "x", tokenOf(t, held).ID, 0, lease.Seal{}); err != nil { // as an eviction does
			t.Fatal(err)
		}
		if loss := awaitLoss(t, held); loss.Why != lease.Vanished {
			t.Errorf("lost because %v, want vanished", &loss)
		}
		mustUnlock(t, mustLock(t, b, "x", redlatch.Options{MaxWait: time.Millisecond}))
		mustBe(t, held.Renew(t.Context(), 0), redlatch.ErrLost)
		mustBe(t, held.Unlock(), redlatch.ErrLost)
	})
}

func TestRule8RenewalFailuresAreIsolated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &stuckName{Store: memstore.New(), name: "stuck"}
		l := locker(t, store, redlatch.Config{})
		stuck := mustLock(t, l, "stuck", redlatch.Options{TTL: ttl})
		var others []*redlatch.Held
		for i := range 50 {
			others = append(others, mustLock(t, l, fmt.Sprint("n", i), redlatch.Options{TTL: ttl + time.Duration(i)*time.Millisecond*40}))
		}
		time.Sleep(10 * ttl)
		if stuck.Valid() {
			t.Error("the stuck one is still valid")
		}
		for _, held := range others {
			if !held.Valid() {
				t.Fatalf("%s was lost: %v", held.Name(), context.Cause(held.Context()))
			}
			mustUnlock(t, held)
		}
	})
}

// stuckName imitates one failed slot of a cluster. A renewal of name hangs if it is alone in its
// batch, and fails otherwise.
type stuckName struct {
	driver.Store

	name string
}

func (s *stuckName) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	outs := s.Store.Renew(ctx, refs)
	for i, ref := range refs {
		if ref.Name == s.name {
			outs[i] = driver.Outcome{Err: errDown}
			if len(refs) == 1 {
				<-ctx.Done()
			}
		}
	}
	return outs
}

func TestRule8NoRenewalAfterUnlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		m.set(func(m *faultyStore) { m.late = 20 * time.Millisecond })
		for i := range 200 {
			held := mustLock(t, a, "x", redlatch.Options{TTL: 300 * time.Millisecond})
			time.Sleep(time.Duration(i) * time.Millisecond)
			mustUnlock(t, held)
			before := m.refs.Load()
			time.Sleep(300 * time.Millisecond)
			if after := m.refs.Load(); after != before {
				t.Fatalf("round %d: %d renewals after the release", i, after-before)
			}
		}
	})
}

func TestRule10LossReportsItsReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		held := mustLock(t, a, "taken", redlatch.Options{TTL: ttl})
		if _, err := m.Store.Leave(t.Context(), "taken", tokenOf(t, held).ID, 0, lease.Seal{}); err != nil {
			t.Fatal(err)
		}
		other := mustLock(t, b, "taken", redlatch.Options{})
		if loss := awaitLoss(t, held); loss.Why != lease.Taken || !strings.Contains(loss.By, "bob") {
			t.Errorf("lost because %v, want taken by bob", &loss)
		}
		mustUnlock(t, other)

		held = mustLock(t, locker(t, &faultyStore{Store: m.Store, noNotices: true}, redlatch.Config{}), "broken", redlatch.Options{TTL: ttl})
		if _, err := b.Break(t.Context(), "broken", redlatch.BreakOptions{Reason: "deploy stuck", By: "carol"}); err != nil {
			t.Fatal(err)
		}
		if loss := awaitLoss(t, held); loss.Why != lease.Broken || loss.By != "carol" || loss.Reason != "deploy stuck" {
			t.Errorf("lost because %v, want broken by carol", &loss)
		}

		held = mustLock(t, a, "expired", redlatch.Options{TTL: ttl, NoRenew: true})
		if loss := awaitLoss(t, held); loss.Why != lease.Expired {
			t.Errorf("lost because %v, want expired", &loss)
		}

		held = mustLock(t, a, "long", redlatch.Options{TTL: ttl, MaxHold: time.Minute})
		start := time.Now()
		if loss := awaitLoss(t, held); loss.Why != lease.HeldTooLong || time.Since(start) != time.Minute {
			t.Errorf("lost because %v after %v, want held too long after a minute", &loss, time.Since(start))
		}
	})
}

// One seal covers all broken readers, but cannot name them all.
func TestRule10EachBrokenReaderSeesTheOperator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, b, m := pair(t)
		noNotices := locker(t, &faultyStore{Store: m.Store, noNotices: true}, redlatch.Config{})
		var readers []*redlatch.Held
		for range 5 {
			readers = append(readers, mustLock(t, noNotices, "x", redlatch.Options{TTL: ttl, Shared: true}))
		}
		for _, held := range readers {
			if _, err := b.Break(t.Context(), "x", redlatch.BreakOptions{Fence: held.Fence(), By: "carol", Reason: "room for a writer"}); err != nil {
				t.Fatal(err)
			}
		}
		for i, held := range readers {
			if loss := awaitLoss(t, held); loss.Why != lease.Broken || loss.By != "carol" {
				t.Errorf("reader %d of 5: %v", i, &loss)
			}
			mustBe(t, held.Unlock(), redlatch.ErrLost)
		}
	})
}

func TestStopMarginCancelsTheContextEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: ttl, StopMargin: time.Second})
		start := time.Now()
		m.set(func(m *faultyStore) { m.down = true })
		awaitLoss(t, held)
		if ended := time.Since(start); ended != trustOf(ttl)-time.Second {
			t.Errorf("ended after %v, want %v", ended, trustOf(ttl)-time.Second)
		}
		m.set(func(m *faultyStore) { m.down = false })
		mustBe(t, held.Unlock(), redlatch.ErrLost)

		held = mustLock(t, a, "x", redlatch.Options{TTL: ttl, StopMargin: ttl / 2})
		time.Sleep(20 * ttl)
		if !held.Valid() {
			t.Error("renewals do not take the margin into account")
		}
		mustUnlock(t, held)
	})
}

func TestOverflowingMaxHoldIsUnlimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{MaxHold: math.MaxInt64})
		time.Sleep(time.Hour)
		if !held.Valid() {
			t.Errorf("ended: %v", context.Cause(held.Context()))
		}
		mustUnlock(t, held)
		_, err := a.Lock(t.Context(), "x", redlatch.Options{HoldAtLeast: math.MaxInt64})
		mustBe(t, err, redlatch.ErrInvalid)
	})
}

// A notice may be wrong or outdated, so the store's response decides.
func TestNoticeAloneDoesNotEndAHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store memstore.Store
		l := locker(t, &store, redlatch.Config{})
		held := mustLock(t, l, "x", redlatch.Options{TTL: time.Minute, NoRenew: true})
		expires := func() time.Time {
			q, err := store.Inspect(t.Context(), "x")
			if err != nil || len(q.Claims) != 1 {
				t.Fatalf("%d claims, error %v", len(q.Claims), err)
			}
			return q.Claims[0].Expires
		}
		before := expires()
		time.Sleep(time.Second)
		store.Tell(driver.Notice{Name: "x", ID: tokenOf(t, held).ID})
		synctest.Wait()
		if !held.Valid() {
			t.Error("a notice alone ended the hold")
		}
		if after := expires(); !after.Equal(before) {
			t.Errorf("a NoRenew hold was extended by %v", after.Sub(before))
		}
		mustUnlock(t, held)
	})
}

// After a restart or failover, all holds are checked immediately instead of at their next renewal.
func TestRestartNoticeRevalidatesAllHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store memstore.Store
		l := locker(t, &store, redlatch.Config{})
		kept := mustLock(t, l, "kept", redlatch.Options{TTL: time.Hour, NoRenew: true})
		gone := mustLock(t, l, "gone", redlatch.Options{TTL: time.Hour})
		unlocked := mustLock(t, l, "unlocked", redlatch.Options{TTL: time.Hour})
		if _, err := store.Leave(t.Context(), "gone", tokenOf(t, gone).ID, 0, lease.Seal{}); err != nil {
			t.Fatal(err)
		}
		mustUnlock(t, unlocked)
		synctest.Wait()
		if !gone.Valid() {
			t.Fatal("the loss was detected before the notice")
		}
		store.Tell(driver.Notice{})
		synctest.Wait()
		if !kept.Valid() {
			t.Error("a hold that the store still has was lost")
		}
		if loss := awaitLoss(t, gone); loss.Why != lease.Vanished {
			t.Errorf("the deleted hold's loss is %+v", loss)
		}
		mustUnlock(t, kept)
	})
}

// A newly promoted server may not respond yet.
func TestRevalidationIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store memstore.Store
		m := &faultyStore{Store: &store}
		l := locker(t, m, redlatch.Config{})
		kept := mustLock(t, l, "kept", redlatch.Options{TTL: time.Hour, NoRenew: true})
		gone := mustLock(t, l, "gone", redlatch.Options{TTL: time.Hour})
		if _, err := store.Leave(t.Context(), "gone", tokenOf(t, gone).ID, 0, lease.Seal{}); err != nil {
			t.Fatal(err)
		}
		m.set(func(m *faultyStore) { m.down = true })
		store.Tell(driver.Notice{})
		time.Sleep(5 * time.Second)
		m.set(func(m *faultyStore) { m.down = false })
		back := time.Now()
		if loss := awaitLoss(t, gone); loss.Why != lease.Vanished || time.Since(back) > time.Second {
			t.Errorf("got loss %v, %v after the store recovered", &loss, time.Since(back))
		}
		asked := m.renews.Load()
		time.Sleep(time.Minute)
		if more := m.renews.Load() - asked; more > 1 || !kept.Valid() {
			t.Errorf("%d more checks after the response; the other hold is valid: %v", more, kept.Valid())
		}
		mustUnlock(t, kept)
	})
}

// No call may follow Unlock, including the check that a notice triggers.
func TestUnlockWaitsForARevalidation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store memstore.Store
		m := &faultyStore{Store: &store}
		l := locker(t, m, redlatch.Config{})
		held := mustLock(t, l, "x", redlatch.Options{TTL: time.Minute})
		asked := make(chan struct{})
		var late atomic.Bool
		m.set(func(m *faultyStore) {
			m.before = func(_ context.Context, verb string) {
				if verb == "renew" {
					close(asked)
					time.Sleep(100 * time.Millisecond)
					late.Store(true)
				}
			}
		})
		store.Tell(driver.Notice{Name: "x", ID: tokenOf(t, held).ID})
		<-asked
		mustUnlock(t, held)
		if !late.Load() {
			t.Error("Unlock returned while a renewal was in flight")
		}
	})
}

func TestManyHoldsCostOneGoroutine(t *testing.T) { holdMany(t, 1000) }

// holdMany keeps n holds for ten minutes.
func holdMany(t *testing.T, n int) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		m := &faultyStore{Store: memstore.New()}
		l := locker(t, m, redlatch.Config{})
		base := goroutines()
		holds := make([]*redlatch.Held, n)
		for i := range holds {
			holds[i] = mustLock(t, l, fmt.Sprint("n", i), redlatch.Options{})
		}
		if now := goroutines(); now > base+2 {
			t.Errorf("%d goroutines for %d holds", now-base, n)
		}
		time.Sleep(10 * time.Minute)
		for _, held := range holds {
			if !held.Valid() {
				t.Fatalf("%s was lost: %v", held.Name(), context.Cause(held.Context()))
			}
		}
		// With 10 s between renewals there are 60 rounds, each with 100 time slots and batches of
		// up to 500.
		if calls, refs := m.renews.Load(), m.refs.Load(); refs < 50*int64(n) || calls > 70*(int64(n)/500+100) {
			t.Errorf("%d renewals in %d calls", refs, calls)
		}
		if err := l.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		endsWith(t, base)
	})
}

func TestAnIdleLockerRunsNoGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := pair(t)
		base := goroutines()
		mustUnlock(t, mustLock(t, a, "x", redlatch.Options{}))
		endsWith(t, base)
	})
}

var bubble = regexp.MustCompile(`^goroutine \d+ \[.*(synctest bubble \d+)`)

// goroutines counts the goroutines in the caller's synctest bubble.
func goroutines() int {
	stacks := make([]byte, 1<<16)
	for n := len(stacks); n == len(stacks); n = runtime.Stack(stacks, true) {
		stacks = make([]byte, 2*n)
	}
	own := bubble.FindSubmatch(stacks) // the caller's stack is the first
	return bytes.Count(stacks, append([]byte(", "), append(own[1], ']')...))
}

// endsWith waits for the number of goroutines to fall to the limit. A goroutine still counts
// briefly after it signals completion.
func endsWith(t *testing.T, most int) {
	t.Helper()
	left := 0
	for range 1000 {
		synctest.Wait()
		if left = goroutines() - most; left <= 0 {
			return
		}
		runtime.Gosched()
	}
	stacks := make([]byte, 1<<20)
	t.Errorf("%d goroutines are left:\n%s", left, stacks[:runtime.Stack(stacks, true)])
}
