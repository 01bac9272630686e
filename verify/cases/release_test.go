//go:build unix

package cases

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lease"
)

// forged returns a well-formed token that matches no hold.
func forged() string {
	return lease.Token{ID: lease.NewID(), Ticket: 7, Owner: lease.Owner{Name: "nobody"}}.String()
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
