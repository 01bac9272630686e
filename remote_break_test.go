package redlatch_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

func TestBreakSealsUntilTheHolderStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
		_, err := b.Break(t.Context(), "x", redlatch.BreakOptions{Fence: held.Fence() + 1})
		mustBe(t, err, redlatch.ErrHeld) // the fence does not match
		if !held.Valid() {
			t.Error("a break with another fence ended this hold")
		}
		start := time.Now()
		if _, err := b.Break(t.Context(), "x", redlatch.BreakOptions{Fence: held.Fence(), Reason: "r"}); err != nil {
			t.Fatal(err)
		}
		_, err = b.TryLock(t.Context(), "x", redlatch.Options{})
		mustBe(t, err, redlatch.ErrSealed)

		awaitLoss(t, held)
		mustBe(t, held.Unlock(), redlatch.ErrLost) // acknowledges the break and removes the seal
		other, err := b.TryLock(t.Context(), "x", redlatch.Options{})
		if err != nil {
			t.Fatalf("still sealed after the victim's acknowledgement: %v", err)
		}
		if took := time.Since(start); took > 30*time.Second {
			t.Errorf("the holder was notified after %v", took)
		}
		mustUnlock(t, other)

		held = mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
		m.set(func(m *faultyStore) { m.down = true }) // the victim is partitioned
		start = time.Now()
		if _, err := b.Break(t.Context(), "x", redlatch.BreakOptions{}); err != nil {
			t.Fatal(err)
		}
		other = mustLock(t, b, "x", redlatch.Options{})
		if held.Valid() {
			t.Errorf("two holders %v after the break", time.Since(start))
		}
		mustUnlock(t, other)
		m.set(func(m *faultyStore) { m.down = false })
		_, err = b.Break(t.Context(), "x", redlatch.BreakOptions{})
		mustBe(t, err, redlatch.ErrNotHeld)
	})
}

// Only the notice can end these holds: no renewal is due. The second has NoRenew, so the check
// after the notice must not extend it.
func TestBrokenHoldEndsImmediatelyWithTheReason(t *testing.T) {
	for _, o := range []redlatch.BreakOptions{{}, {Now: true}, {Take: time.Minute}} {
		for _, noRenew := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				a, b, _ := pair(t)
				held := mustLock(t, a, "x", redlatch.Options{TTL: time.Hour, NoRenew: noRenew})
				o.By, o.Reason = "carol", "deploy stuck"
				start := time.Now()
				if _, err := b.Break(t.Context(), "x", o); err != nil {
					t.Fatal(err)
				}
				loss := awaitLoss(t, held)
				if loss.Why != lease.Broken || loss.By != "carol" || loss.Reason != "deploy stuck" {
					t.Errorf("now %v: lost because %v, want broken by carol", o.Now, &loss)
				}
				if took := time.Since(start); took != 0 {
					t.Errorf("now %v: notified after %v", o.Now, took)
				}
				other, err := b.TryLock(t.Context(), "x", redlatch.Options{})
				if got := err == nil; got != o.Now {
					t.Errorf("now %v: the lock is free before the holder's acknowledgement: %v", o.Now, err)
				} else if got {
					mustUnlock(t, other)
				}
				_ = held.Unlock() // acknowledges the break
			})
		}
	}
}

func TestBreakNowRemovesAnEarlierBreaksSeal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: time.Hour})
		if _, err := b.Break(t.Context(), "x", redlatch.BreakOptions{}); err != nil {
			t.Fatal(err)
		}
		_, err := b.TryLock(t.Context(), "x", redlatch.Options{})
		mustBe(t, err, redlatch.ErrSealed)
		broken, err := b.Break(t.Context(), "x", redlatch.BreakOptions{Now: true})
		if err != nil || broken.ID != tokenOf(t, held).ID || broken.Left < 59*time.Minute {
			t.Errorf("%+v, %v", broken, err)
		}
		mustUnlock(t, mustLock(t, b, "x", redlatch.Options{MaxWait: time.Second}))
		mustBe(t, held.Unlock(), redlatch.ErrLost)
	})
}

// The result must report the victim's remaining lease, not the duration of Take.
func TestBreakNowAfterTakeReportsTheVictim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		for _, rests := range []time.Duration{0, 2 * time.Minute} {
			held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
			if _, err := b.Break(t.Context(), "x", redlatch.BreakOptions{Take: time.Hour}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(rests)
			broken, err := b.Break(t.Context(), "x", redlatch.BreakOptions{Now: true})
			if err != nil || broken.ID != tokenOf(t, held).ID || broken.Left > time.Minute || broken.Left > 0 != (rests == 0) {
				t.Errorf("after %v: %+v, %v", rests, broken, err)
			}
			mustBe(t, held.Unlock(), redlatch.ErrLost)
		}
	})
}

func TestBreakWithTakeBlocksNewHolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
		_, err := b.Break(t.Context(), "x", redlatch.BreakOptions{Take: time.Hour, Now: true})
		mustBe(t, err, redlatch.ErrInvalid)
		mustBe(t, b.Reopen(t.Context(), "x", "ops"), redlatch.ErrNotHeld)
		waits := make(chan *redlatch.Held)
		go func() {
			got, err := b.Lock(t.Context(), "x", redlatch.Options{})
			if err != nil {
				t.Error(err)
			}
			waits <- got
		}()
		synctest.Wait()
		start := time.Now()
		broken, err := b.Break(t.Context(), "x", redlatch.BreakOptions{By: "ops", Reason: "r", Take: time.Hour})
		if err != nil || broken.Ticket != held.Fence() || broken.Left <= 0 || broken.Left > time.Minute {
			t.Fatalf("broken %+v, %v", broken, err)
		}
		mustBe(t, b.Reopen(t.Context(), "x", "ops"), redlatch.ErrSealed) // the victim may still be running
		if loss := awaitLoss(t, held); loss.Why != lease.Broken || loss.By != "ops" || loss.Reason != "r" {
			t.Errorf("the holder's loss is %+v", loss)
		}
		mustBe(t, held.Unlock(), redlatch.ErrLost)
		time.Sleep(2 * time.Minute)
		_, err = a.TryLock(t.Context(), "x", redlatch.Options{})
		mustBe(t, err, redlatch.ErrSealed)
		mustBe(t, b.Reopen(t.Context(), "x", "another operator"), redlatch.ErrSealed)
		select {
		case <-waits:
			t.Fatalf("a waiter acquired the lock %v after the takeover", time.Since(start))
		default:
		}
		if err := b.Reopen(t.Context(), "x", "ops"); err != nil {
			t.Fatal(err)
		}
		mustUnlock(t, <-waits)
		if took := time.Since(start); took > 3*time.Minute {
			t.Errorf("it took %v", took)
		}

		held = mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
		if _, err := b.Break(t.Context(), "x", redlatch.BreakOptions{Take: time.Second}); err != nil {
			t.Fatal(err)
		}
		awaitLoss(t, held)
		start = time.Now()
		mustUnlock(t, mustLock(t, b, "x", redlatch.Options{}))
		if !held.Until().Before(time.Now()) {
			t.Errorf("reopened %v after the break, before the victim's lease expired", time.Since(start))
		}
	})
}

func TestBreakByFenceSparesALaterHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{})
		q, err := b.Inspect(t.Context(), "x")
		if err != nil || len(q.Holders()) != 1 {
			t.Fatalf("%d holders, error %v", len(q.Holders()), err)
		}
		seen := q.Holders()[0]
		if seen.Fence != held.Fence() {
			t.Errorf("the fence is %d, but Inspect shows %d", held.Fence(), seen.Fence)
		}
		mustUnlock(t, held)
		later := mustLock(t, a, "x", redlatch.Options{})
		_, err = b.Break(t.Context(), "x", redlatch.BreakOptions{Fence: seen.Fence})
		mustBe(t, err, redlatch.ErrHeld)
		mustUnlock(t, later)
	})
}

// The lock reopens once Take has passed and the victim has acknowledged the break or its lease has
// expired.
func TestTakeEndsAfterTheVictimAcknowledges(t *testing.T) {
	for _, c := range []struct {
		take, acks, opens time.Duration // after the break
	}{
		{take: 5 * time.Second, acks: time.Second, opens: 5 * time.Second},
		{take: 5 * time.Second, acks: 20 * time.Second, opens: 20 * time.Second},
		{take: 5 * time.Second, acks: 2 * time.Minute, opens: time.Minute},
		{take: 10 * time.Minute, acks: time.Second, opens: 10 * time.Minute},
		{take: 10 * time.Minute, acks: 11 * time.Minute, opens: 10 * time.Minute},
	} {
		for _, how := range []string{"unlocks", "releases"} {
			synctest.Test(t, func(t *testing.T) {
				a, b, _ := pair(t)
				held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute, NoRenew: true})
				start := time.Now()
				if _, err := b.Break(t.Context(), "x", redlatch.BreakOptions{By: "ops", Reason: "r", Take: c.take}); err != nil {
					t.Fatal(err)
				}
				ctx := t.Context()
				answered := time.AfterFunc(c.acks, func() {
					if how == "unlocks" {
						_ = held.Unlock()
					} else {
						_ = b.Release(ctx, "x", held.Token()) // by its token, as another process does
					}
				})
				next := mustLock(t, b, "x", redlatch.Options{})
				if took := time.Since(start); took < c.opens || took > c.opens+time.Second {
					t.Errorf("taken for %v from a holder that %s after %v: open after %v, want %v", c.take, how, c.acks, took, c.opens)
				}
				mustUnlock(t, next)
				answered.Stop()
				_ = held.Unlock()
			})
		}
	}
}

func TestAcknowledgedBreakDoesNotBlockReopening(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
		if _, err := b.Break(t.Context(), "x", redlatch.BreakOptions{By: "ops", Reason: "r", Take: time.Hour}); err != nil {
			t.Fatal(err)
		}
		mustBe(t, b.Reopen(t.Context(), "x", "ops"), redlatch.ErrSealed)
		mustBe(t, held.Unlock(), redlatch.ErrLost)
		_, err := b.TryLock(t.Context(), "x", redlatch.Options{})
		mustBe(t, err, redlatch.ErrSealed)
		if err := b.Reopen(t.Context(), "x", "ops"); err != nil {
			t.Error(err)
		}
		mustUnlock(t, mustLock(t, b, "x", redlatch.Options{}))
	})
}

func TestBreakIsIdempotent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		operator := locker(t, twice{m.Store}, redlatch.Config{})
		for _, o := range []redlatch.BreakOptions{{}, {Take: time.Hour}} {
			held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
			broken, err := operator.Break(t.Context(), "x", o)
			if err != nil || broken.Ticket != held.Fence() || broken.Left != time.Minute {
				t.Errorf("%+v: %v, fence %d with %v left", o, err, broken.Ticket, broken.Left)
			}
			mustBe(t, held.Unlock(), redlatch.ErrLost)
		}
		_, err := b.TryLock(t.Context(), "x", redlatch.Options{})
		mustBe(t, err, redlatch.ErrSealed)
	})
}

// twice is a store whose client repeats a Leave, as after a lost response.
type twice struct{ driver.Store }

func (s twice) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	if _, err := s.Store.Leave(ctx, name, id, ticket, seal); err != nil {
		return lease.Standing{}, err
	}
	st, err := s.Store.Leave(ctx, name, id, ticket, seal)
	st.Once, st.Repeated = false, true
	return st, err
}

// overtaken is a store in which the holder releases its lock just before each Leave arrives.
type overtaken struct {
	driver.Store

	repeated bool // an earlier copy of the Leave got no response, and never arrived
}

func (s overtaken) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	if _, err := s.Store.Leave(ctx, name, id, 0, lease.Seal{}); err != nil {
		return lease.Standing{}, err
	}
	st, err := s.Store.Leave(ctx, name, id, ticket, seal)
	st.Once, st.Repeated = false, s.repeated
	return st, err
}

func TestOutcomeIsUnknownOnlyAfterALostResponse(t *testing.T) {
	for repeated, want := range map[bool]error{false: redlatch.ErrNotHeld, true: redlatch.ErrUnavailable} {
		synctest.Test(t, func(t *testing.T) {
			a, _, m := pair(t)
			operator := locker(t, overtaken{Store: m.Store, repeated: repeated}, redlatch.Config{})
			for _, o := range []redlatch.BreakOptions{{}, {Now: true}, {Take: time.Hour}} {
				held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
				held.Abandon()
				broken, err := operator.Break(t.Context(), "x", o)
				described := broken.Ticket == held.Fence() && broken.Left == time.Minute
				if !errors.Is(err, want) || described != repeated {
					t.Errorf("repeated %t: Break(%+v) = %+v, %v; want %v", repeated, o, broken, err, want)
				}
			}
			held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
			held.Abandon()
			mustBe(t, operator.Release(t.Context(), "x", held.Token()), want)

			// This hold ended before the call began.
			mustBe(t, operator.Release(t.Context(), "x", held.Token()), redlatch.ErrNotHeld)
		})
	}
}
