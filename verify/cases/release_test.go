//go:build unix

package cases

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/verify/client"
)

// forged returns a well-formed token that matches no hold.
func forged() string {
	return lease.Token{ID: lease.NewID(), Ticket: 7, Owner: lease.Owner{Name: "nobody"}}.String()
}

func TestREL01LateReleaseChangesNothing(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		a, b, c := p.process(t, "a"), p.process(t, "b"), p.process(t, "c")
		first := mustLock(t, a, "rel01", redlatch.Options{TTL: time.Second, NoRenew: true})
		second := mustLock(t, b, "rel01", redlatch.Options{TTL: long, Confirm: true})
		mustBe(t, first.Unlock(), redlatch.ErrLost)
		mustBe(t, first.Unlock(), redlatch.ErrNotHeld)
		if err := a.Release(t.Context(), "rel01", first.Token()); !errors.Is(err, redlatch.ErrHeld) {
			t.Errorf("Release with the stale token: %v", err)
		}
		if _, err := c.TryLock(t.Context(), "rel01", redlatch.Options{}); !errors.Is(err, redlatch.ErrHeld) {
			t.Errorf("a third client got %v", err)
		}
		if !second.Valid() {
			t.Error("the next holder has lost it")
		}
		if p.server != nil && p.value(t, "rel01") != second.Token() {
			t.Errorf("the key has %q", p.value(t, "rel01"))
		}
		mustUnlock(t, second)
	})
}

func TestREL02ReleasingAFreeLockIsErrNotHeld(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		l := p.process(t, "a")
		for range 2 {
			mustBe(t, l.Release(t.Context(), "rel02", forged()), redlatch.ErrNotHeld)
		}
		held := mustLock(t, l, "rel02", redlatch.Options{})
		mustUnlock(t, held)
		mustBe(t, held.Unlock(), redlatch.ErrNotHeld)
		mustBe(t, l.Release(t.Context(), "rel02", held.Token()), redlatch.ErrNotHeld)
		free(t, l, "rel02")
	})
}

func TestREL04AnyGoroutineMayRelease(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		l := p.process(t, "a")
		for range 3 * rounds {
			held := mustLock(t, l, "rel04", redlatch.Options{TTL: long})
			results := make(chan error, 10)
			for i := range cap(results) {
				go func() {
					if i%3 == 0 {
						if err := client.Renew(t.Context(), held, 0); err != nil {
							mustBe(t, err, redlatch.ErrNotHeld)
						}
					}
					results <- unlock(held)
				}()
			}
			done := 0
			for range cap(results) {
				if err := <-results; err == nil {
					done++
				} else {
					mustBe(t, err, redlatch.ErrNotHeld)
				}
			}
			if done != 1 {
				t.Errorf("%d of 10 releases succeeded, want 1", done)
			}
			free(t, l, "rel04")
		}
	})
}

func TestREL05ReleasingAnotherHoldersLockIsErrHeld(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		a, b := p.process(t, "a"), p.process(t, "b")
		mustBe(t, b.Release(t.Context(), "rel05", forged()), redlatch.ErrNotHeld)
		held := mustLock(t, a, "rel05", redlatch.Options{TTL: long})
		token := forged()
		err := b.Release(t.Context(), "rel05", token)
		mustBe(t, err, redlatch.ErrHeld)
		by, ok := errors.AsType[*redlatch.HeldError](err)
		if !ok || by.Holder == nil || by.Holder.Owner.Name != "a" {
			t.Errorf("the error does not identify the holder: %v", err)
		}
		_, err = b.Resume(t.Context(), "rel05", token, redlatch.Options{})
		mustBe(t, err, redlatch.ErrLost)
		if err := client.Renew(t.Context(), held, 0); err != nil {
			t.Errorf("the holder: %v", err)
		}
		mustUnlock(t, held)
	})
}

func TestREL07OldHoldsDoNotDisturbTheNext(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	l := p.process(t, "a")
	first := mustLock(t, l, "rel07", redlatch.Options{TTL: long, NoRenew: true})
	p.do(t, "DEL", "lock:rel07")
	second := mustLock(t, l, "rel07", redlatch.Options{TTL: long})
	mustBe(t, first.Unlock(), redlatch.ErrLost)
	p.server.Kill()
	mustBe(t, second.Unlock(), redlatch.ErrUnavailable)
	p.server.Restart() // empty
	third := mustLock(t, l, "rel07", redlatch.Options{TTL: long})
	if err := second.Unlock(); err != nil && !errors.Is(err, redlatch.ErrNotHeld) {
		t.Errorf("retry of a failed release: %v", err)
	}
	if !third.Valid() || p.value(t, "rel07") != third.Token() {
		t.Errorf("valid: %v; the key has %q", third.Valid(), p.value(t, "rel07"))
	}
	mustUnlock(t, third)
}

func TestREL08GoroutinesOfOneLockerExcludeEachOther(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		l := p.process(t, "a")
		var inside atomic.Int32
		var work sync.WaitGroup
		for range 4 {
			work.Go(func() {
				for range 3 * rounds {
					held := mustLock(t, l, "rel08", redlatch.Options{TTL: long, Reentrant: true})
					if n := inside.Add(1); n != 1 {
						t.Errorf("%d concurrent holders", n)
					}
					inside.Add(-1)
					mustUnlock(t, held)
				}
			})
		}
		work.Wait()

		held := mustLock(t, l, "rel08", redlatch.Options{TTL: long})
		_, err := l.TryLock(t.Context(), "rel08", redlatch.Options{Reentrant: true})
		mustBe(t, err, redlatch.ErrHeld) // same Locker and goroutine, but not the hold's context
		_, err = l.Lock(held.Context(), "rel08", redlatch.Options{})
		mustBe(t, err, redlatch.ErrHeld) // the hold's context, but without Reentrant
		inner, err := l.Lock(held.Context(), "rel08", redlatch.Options{Reentrant: true})
		if err != nil {
			t.Fatalf("reentrant Lock: %v", err)
		}
		mustUnlock(t, inner)
		mustUnlock(t, held)
	})
}

func TestREL09ReentrantLockIsFreeAfterItsLastRelease(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		l, b := p.process(t, "a"), p.process(t, "b")
		held := func() bool {
			q, err := b.Inspect(t.Context(), "rel09")
			if err != nil {
				t.Fatal(err)
			}
			return len(q.Holders()) == 1
		}
		ends := func() time.Time {
			q, err := b.Inspect(t.Context(), "rel09")
			if err != nil || len(q.Holders()) != 1 {
				t.Fatalf("inspect: %+v, %v", q, err)
			}
			return q.Holders()[0].Expires
		}
		outer := mustLock(t, l, "rel09", redlatch.Options{TTL: time.Hour})
		until := ends()
		var inner []*redlatch.Held
		for range 2 {
			h, err := l.Lock(outer.Context(), "rel09", redlatch.Options{TTL: time.Second, Reentrant: true})
			if err != nil {
				t.Fatal(err)
			}
			inner = append(inner, h)
		}
		// Redis reports the remaining time, so the computed expiry varies slightly.
		if now := ends(); now.Before(until.Add(-time.Minute)) {
			t.Errorf("the inner lease has shortened the outer one from %v to %v", until, now)
		}
		released := make(chan error)
		for i, h := range []*redlatch.Held{outer, inner[0]} {
			go func() { released <- unlock(h) }()
			if err := <-released; err != nil {
				t.Errorf("release %d: %v", i+1, err)
			}
			mustBe(t, h.Unlock(), redlatch.ErrNotHeld)
			if !held() || !inner[1].Valid() {
				t.Fatalf("gone after release %d of 3", i+1)
			}
		}
		mustUnlock(t, inner[1])
		if held() {
			t.Error("still held after the third release")
		}
		for _, h := range append(inner, outer) {
			mustBe(t, h.Unlock(), redlatch.ErrNotHeld)
		}
	})
}

func TestREL11OperatorBreaksALock(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		holder, operator := p.process(t, "holder"), p.process(t, "operator")

		_, err := operator.Break(t.Context(), "rel11", redlatch.BreakOptions{Now: true})
		mustBe(t, err, redlatch.ErrNotHeld) // the lock is free

		live := mustLock(t, holder, "rel11", redlatch.Options{TTL: renewedTTL})
		was, err := operator.Break(t.Context(), "rel11", redlatch.BreakOptions{Now: true, By: "ops", Reason: "hangs"})
		if err != nil || was.ID != claimID(live) || was.Owner.Name != "holder" {
			t.Fatalf("broke %+v, %v", was, err)
		}
		if loss := awaitLoss(t, live); loss.Why == lease.Expired || loss.Why == lease.Unreachable {
			t.Errorf("wrong loss for a broken lock: %v", &loss)
		}
		mustBe(t, client.Renew(t.Context(), live, 0), redlatch.ErrLost)
		free(t, operator, "rel11") // the renewal did not restore it
		mustBe(t, live.Unlock(), redlatch.ErrLost)
	})
}

func TestREL11OperatorBreaksADeadHoldersLock(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	c := start(t, childTask{Do: "hold", Redis: p.server.Addr(), Name: "rel11", TTL: time.Hour})
	token := c.expect("held")
	c.signal(syscall.SIGKILL)
	operator := p.process(t, "operator")
	was, err := operator.Break(t.Context(), "rel11", redlatch.BreakOptions{Now: true})
	if err != nil || was.Owner.PID != c.cmd.Process.Pid {
		t.Errorf("broke %+v of %q, %v", was, token, err)
	}
	mustUnlock(t, mustLock(t, operator, "rel11", redlatch.Options{}))
}

func TestREL14OwnerFieldsRoundTrip(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		odd := "\x00\x1b[31m\xff\xfe ü \u202e\r\n'\"&=%+.{}"
		owner := redlatch.Owner{Name: odd, Host: odd, PID: 1, Command: odd}
		tokens := make(map[string]bool)
		b := p.process(t, "b")
		for range 3 {
			l := locker(t, p.store(t), redlatch.Config{Owner: owner, OnUnavailable: redlatch.Wait})
			held := mustLock(t, l, "rel14", redlatch.Options{TTL: long, Note: odd, Labels: map[string]string{"app": odd, odd: "x"}})
			q, err := b.Inspect(t.Context(), "rel14")
			if err != nil || len(q.Holders()) != 1 {
				t.Fatalf("inspect: %+v, %v", q, err)
			}
			got := q.Holders()[0].Owner
			if got.Name != odd || got.Host != odd || got.PID != 1 || got.Command != odd || got.Note != odd ||
				got.Labels["app"] != odd || got.Labels[odd] != "x" {
				t.Errorf("written %q, read %+q", odd, got)
			}
			for _, c := range []byte(held.Token()) {
				if c <= ' ' || c > '~' {
					t.Fatalf("the token %q is not printable ASCII", held.Token())
				}
			}
			if tokens[claimID(held)] {
				t.Error("duplicate claim ID")
			}
			tokens[claimID(held)] = true
			_, err = b.TryLock(t.Context(), "rel14", redlatch.Options{})
			mustBe(t, err, redlatch.ErrHeld)
			for _, c := range err.Error() {
				if c < ' ' || c == 0x7f || c == '\u202e' {
					t.Errorf("the message has %q in it: %q", c, err)
				}
			}
			mustUnlock(t, held)
		}
	})
}

func TestREL17DoRunsNothingWithoutTheLock(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		var mu sync.Mutex
		ran, skipped := 0, 0
		var others, all sync.WaitGroup
		others.Add(3)
		for i := range 4 {
			l := p.process(t, fmt.Sprint(i))
			all.Go(func() {
				err := l.Do(t.Context(), "rel17", redlatch.Options{TTL: long, MaxAttempts: 1}, func(context.Context, *redlatch.Held) error {
					mu.Lock()
					ran++
					mu.Unlock()
					others.Wait()
					return nil
				})
				if err != nil {
					mustBe(t, err, redlatch.ErrHeld)
					mu.Lock()
					skipped++
					mu.Unlock()
					others.Done()
				}
			})
		}
		all.Wait()
		if ran != 1 || skipped != 3 {
			t.Errorf("%d ran and %d were skipped", ran, skipped)
		}
		free(t, p.process(t, "x"), "rel17")
	})
}
