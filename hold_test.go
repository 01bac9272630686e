package redlatch_test

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"regexp"
	"runtime"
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
		synctest.Sleep(2 * time.Millisecond)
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
		synctest.Sleep(ttl)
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

// editedRenewals is a store whose renewal responses pass through edit.
type editedRenewals struct {
	driver.Store

	edit func(*driver.Outcome)
}

func (s editedRenewals) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	outcomes := s.Store.Renew(ctx, refs)
	for i := range outcomes {
		s.edit(&outcomes[i])
	}
	return outcomes
}

func TestRule1TrustIsLimitedToWhatTheRenewalProves(t *testing.T) {
	const ttl, less = 30 * time.Second, 4 * time.Second
	for name, tt := range map[string]struct {
		edit func(*driver.Outcome)
		want time.Duration
	}{
		"backdated":     {func(o *driver.Outcome) { o.Asked = o.Asked.Add(-less) }, trustOf(ttl) - less},
		"postdated":     {func(o *driver.Outcome) { o.Asked = o.Asked.Add(less) }, trustOf(ttl)},
		"undated":       {func(o *driver.Outcome) { o.Asked, o.Lease = 0, 0 }, trustOf(ttl)},
		"shorter lease": {func(o *driver.Outcome) { o.Lease -= less }, trustOf(ttl - less)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := locker(t, editedRenewals{memstore.New(), tt.edit}, redlatch.Config{KeepOnClose: true})
				held := mustLock(t, l, "x", redlatch.Options{TTL: ttl})
				time.Sleep(2 * less)
				if err := held.Renew(t.Context(), 0); err != nil {
					t.Fatal(err)
				}
				if got := time.Until(held.Until()); got != tt.want {
					t.Errorf("trusted for %v after Renew, want %v", got, tt.want)
				}
				resumed := must(l.Resume(t.Context(), "x", held.Token(), redlatch.Options{TTL: ttl}))
				if got := time.Until(resumed.Until()); got != tt.want {
					t.Errorf("trusted for %v after Resume, want %v", got, tt.want)
				}
			})
		})
	}
}

// The next renewal is already due when such a response arrives. It must not be sent in a busy loop.
func TestRule1RenewalsThatProveNothingNewEndTheHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		m := &faultyStore{Store: editedRenewals{memstore.New(), func(o *driver.Outcome) { o.Asked = o.Asked.Add(-time.Since(start)) }}}
		held := mustLock(t, locker(t, m, redlatch.Config{}), "x", redlatch.Options{TTL: ttl})
		awaitLoss(t, held)
		if got := time.Since(start); got != trustOf(ttl) || m.renews.Load() > 20 {
			t.Errorf("lost after %v and %d renewals, want %v and at most 20", got, m.renews.Load(), trustOf(ttl))
		}
	})
}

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
