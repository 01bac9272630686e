package redlatch_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

func TestReleaseByToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
		token := held.Token()
		mustBe(t, b.Release(t.Context(), "x", "gibberish"), redlatch.ErrInvalid)
		if err := b.Release(t.Context(), "x", token); err != nil {
			t.Fatal(err)
		}
		mustBe(t, b.Release(t.Context(), "x", token), redlatch.ErrNotHeld)
		mustBe(t, held.Unlock(), redlatch.ErrLost) // the original holder sees a loss
		other := mustLock(t, b, "x", redlatch.Options{TTL: time.Minute})
		mustBe(t, b.Release(t.Context(), "x", token), redlatch.ErrHeld)
		if !other.Valid() || other.Renew(t.Context(), 0) != nil {
			t.Error("an old token released another hold")
		}
		if _, err := a.Break(t.Context(), "x", redlatch.BreakOptions{By: "ops", Reason: "r"}); err != nil {
			t.Fatal(err)
		}
		_, err := a.TryLock(t.Context(), "x", redlatch.Options{})
		mustBe(t, err, redlatch.ErrSealed)
		mustBe(t, a.Release(t.Context(), "x", other.Token()), redlatch.ErrNotHeld) // acknowledges the break
		mustBe(t, other.Unlock(), redlatch.ErrLost)
		mustUnlock(t, mustLock(t, a, "x", redlatch.Options{}))
	})
}

// A script may truncate a token or combine it with another lock's ticket.
func TestAlteredTokenIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
		other := tokenOf(t, held)
		other = lease.Token{ID: other.ID, Ticket: other.Ticket + 1, Owner: other.Owner}
		for desc, token := range map[string]string{"truncated": held.Token()[:len(held.Token())-1], "another ticket": other.String()} {
			t.Log(desc)
			mustBe(t, b.Release(t.Context(), "x", token), redlatch.ErrHeld)
			_, err := b.Resume(t.Context(), "x", token, redlatch.Options{})
			mustBe(t, err, redlatch.ErrLost)
		}
		if err := held.Renew(t.Context(), 0); err != nil {
			t.Errorf("the hold has ended: %v", err)
		}
		mustUnlock(t, held)
	})
}

func TestReleasingAShareAgainIsHarmless(t *testing.T) {
	for desc, o := range map[string]redlatch.Options{"a reader": {Shared: true}, "a permit": {Slots: 3}} {
		synctest.Test(t, func(t *testing.T) {
			a, b, _ := pair(t)
			before, share, after := mustLock(t, a, "x", o), mustLock(t, a, "x", o), mustLock(t, a, "x", o)
			if err := b.Release(t.Context(), "x", share.Token()); err != nil {
				t.Fatalf("%s: %v", desc, err)
			}
			mustBe(t, b.Release(t.Context(), "x", share.Token()), redlatch.ErrNotHeld)
			_, err := b.Resume(t.Context(), "x", share.Token(), redlatch.Options{})
			if lost := new(redlatch.LostError); !errors.As(err, &lost) || lost.Loss.Why != lease.Vanished {
				t.Errorf("resuming %s after its release: %v", desc, err)
			}
			mustBe(t, share.Unlock(), redlatch.ErrLost)
			mustUnlock(t, before)
			mustUnlock(t, after)
		})
	}
}

func TestResumeContinuesAHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memstore.New()
		first := locker(t, store, redlatch.Config{KeepOnClose: true})
		held := mustLock(t, first, "x", redlatch.Options{TTL: time.Minute})
		token, fence := held.Token(), held.Fence()
		if err := first.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		if held.Valid() {
			t.Error("valid after Close")
		}
		mustBe(t, held.Unlock(), redlatch.ErrClosed)

		second := locker(t, store, redlatch.Config{})
		_, err := second.TryLock(t.Context(), "x", redlatch.Options{})
		mustBe(t, err, redlatch.ErrHeld)
		again, err := second.Resume(t.Context(), "x", token, redlatch.Options{TTL: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		if again.Fence() != fence {
			t.Errorf("fence %d, was %d", again.Fence(), fence)
		}
		time.Sleep(10 * time.Minute)
		if !again.Valid() {
			t.Error("a resumed hold is not renewed")
		}
		mustUnlock(t, again)
		_, err = second.Resume(t.Context(), "x", token, redlatch.Options{})
		mustBe(t, err, redlatch.ErrLost)
		_, err = second.Resume(t.Context(), "x", "gibberish", redlatch.Options{})
		mustBe(t, err, redlatch.ErrInvalid)
	})
}

// A renewal never shortens a lease, so a resumed hold can outlast its own TTL.
func TestResumeTrustsTheExistingLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: time.Hour, NoRenew: true})
		again, err := b.Resume(t.Context(), "x", held.Token(), redlatch.Options{TTL: time.Minute, NoRenew: true})
		if err != nil {
			t.Fatal(err)
		}
		if left := time.Until(again.Until()); left < 59*time.Minute || left > time.Hour {
			t.Errorf("an hour's lease is trusted for %v", left)
		}
		time.Sleep(30 * time.Minute)
		if !again.Valid() {
			t.Errorf("the hold ended halfway through its lease: %v", context.Cause(again.Context()))
		}
		mustUnlock(t, again)
		mustBe(t, held.Unlock(), redlatch.ErrLost)
	})
}

// As with Lock, the lock may have another holder by the time the response arrives.
func TestResumeRejectsALateResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, m := pair(t)
		held := mustLock(t, b, "x", redlatch.Options{TTL: ttl})
		m.set(func(m *faultyStore) { m.late = 2 * time.Second })
		_, err := a.Resume(t.Context(), "x", held.Token(), redlatch.Options{TTL: time.Second})
		mustBe(t, err, redlatch.ErrUnavailable)
		m.set(func(m *faultyStore) { m.late = 0 })
		mustUnlock(t, held)
	})
}

func TestResumeOfAReleasedHoldNamesTheRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{})
		token := held.Token()
		mustUnlock(t, held)
		_, err := b.Resume(t.Context(), "x", token, redlatch.Options{})
		mustBe(t, err, redlatch.ErrLost)
		if !strings.Contains(err.Error(), "already released") {
			t.Errorf("Resume returned %q, which does not mention the release", err)
		}
	})
}
