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
	"github.com/redlatch/redlatch/memstore"
)

type lockResult struct {
	held *redlatch.Held
	err  error
}

// startLock locks "x" in a new goroutine and returns once that goroutine is blocked.
func startLock(ctx context.Context, l *redlatch.Locker, o redlatch.Options) <-chan lockResult {
	result := make(chan lockResult, 1)
	go func() {
		held, err := l.Lock(ctx, "x", o)
		result <- lockResult{held, err}
	}()
	synctest.Wait()
	return result
}

func TestLocalWaiterTimesOutWithErrHeld(t *testing.T) {
	for _, latency := range []time.Duration{0, time.Millisecond, 20 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			store := &meddler{Store: memstore.New(), late: latency}
			var lockers []*redlatch.Locker
			for range 4 {
				lockers = append(lockers, locker(t, store, redlatch.Config{}))
			}
			for maxWait := 200 * time.Millisecond; maxWait < 600*time.Millisecond; maxWait += 7 * time.Millisecond {
				var burst sync.WaitGroup
				for i := range 16 {
					burst.Go(func() {
						err := lockers[i%4].Do(t.Context(), "x", redlatch.Options{MaxWait: maxWait}, func(context.Context, *redlatch.Held) error {
							time.Sleep(80 * time.Millisecond)
							return nil
						})
						if err != nil && !errors.Is(err, redlatch.ErrHeld) {
							t.Errorf("latency %v: got %v, want ErrHeld", latency, err)
						}
					})
					time.Sleep(5 * time.Millisecond)
				}
				burst.Wait()
			}
		})
	}
}

func TestLocalWaiterOnHungStoreTimesOutWithErrUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		m.set(func(m *meddler) { m.hung = true })
		o := redlatch.Options{MaxWait: 300 * time.Millisecond}
		for _, result := range []<-chan lockResult{startLock(t.Context(), a, o), startLock(t.Context(), a, o)} {
			err := (<-result).err
			mustBe(t, err, redlatch.ErrUnavailable)
			mustNotBe(t, err, redlatch.ErrHeld)
		}
	})
}

func TestSoleLocalWaiterHasTheFenceThatOthersSee(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		first := mustLock(t, a, "x", redlatch.Options{})
		got := inLine(t, a, 1, redlatch.Options{})
		mustUnlock(t, first)
		held := <-got
		if q, err := b.Inspect(t.Context(), "x"); err != nil || q.Holders()[0].Fence != held.Fence() {
			t.Errorf("Inspect = %+v, %v; want fence %d", q.Holders(), err, held.Fence())
		}
		resumed := must(b.Resume(t.Context(), "x", held.Token(), redlatch.Options{}))
		if resumed.Fence() != held.Fence() {
			t.Errorf("resumed with fence %d, want %d", resumed.Fence(), held.Fence())
		}
		resumed.Abandon()
	})
}

func TestBreakAcceptsTheFenceOfAHandedOffHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		first := mustLock(t, a, "x", redlatch.Options{})
		got := inLine(t, a, 2, redlatch.Options{})
		mustUnlock(t, first)
		mustUnlock(t, <-got)
		held := <-got
		_, err := b.Break(t.Context(), "x", redlatch.BreakOptions{Fence: first.Fence()})
		mustBe(t, err, redlatch.ErrHeld)
		if _, err := b.Break(t.Context(), "x", redlatch.BreakOptions{Fence: held.Fence()}); err != nil {
			t.Fatal(err)
		}
		mustBe(t, held.Unlock(), redlatch.ErrLost)
	})
}

func TestHandoffWithNotes(t *testing.T) {
	const goroutines, rounds = 20, 50
	const holds = goroutines * rounds
	for name, tt := range map[string]struct {
		hold                 time.Duration
		sameNote, confirm    bool
		wantHandoff, wantAll bool
	}{
		"short holds":  {hold: 100 * time.Microsecond, wantHandoff: true},
		"long holds":   {hold: 20 * time.Millisecond, wantAll: true},
		"same note":    {hold: 100 * time.Microsecond, sameNote: true, wantHandoff: true, wantAll: true},
		"with Confirm": {hold: 100 * time.Microsecond, confirm: true, wantAll: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b, m := pair(t)
				var all sync.WaitGroup
				for g := range goroutines {
					all.Go(func() {
						for i := range rounds {
							note := "import"
							if !tt.sameNote {
								note = strconv.Itoa(g*rounds + i)
							}
							held := must(a.Lock(t.Context(), "x", redlatch.Options{Note: note, Confirm: tt.confirm}))
							q, _ := b.Inspect(t.Context(), "x")
							if shown := q.Holders()[0].Owner.Note; shown != note && (shown != "" || tt.wantAll) {
								t.Errorf("Inspect shows note %q for the hold with note %q", shown, note)
							}
							time.Sleep(tt.hold)
							mustUnlock(t, held)
						}
					})
				}
				all.Wait()
				if joins := m.joins.Load(); (joins < holds/10) != tt.wantHandoff {
					t.Errorf("%d joins for %d holds, want handoff: %v", joins, holds, tt.wantHandoff)
				}
			})
		})
	}
}

func TestWithTokenAllowsHandoffOnlyAfterSuccess(t *testing.T) {
	for name, tt := range map[string]struct {
		use         func(*redlatch.Held) error
		wantHandoff bool
	}{
		"success":         {func(*redlatch.Held) error { return nil }, true},
		"failure":         {func(*redlatch.Held) error { return errDown }, false},
		"still in flight": {(*redlatch.Held).Unlock, false},
		"Token as well":   {func(h *redlatch.Held) error { h.Token(); return nil }, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, _, _ := pair(t)
				first := mustLock(t, a, "x", redlatch.Options{})
				got := inLine(t, a, 2, redlatch.Options{})
				mustUnlock(t, first)
				held := <-got
				var used string
				_ = held.WithToken(func(token string) error { used = token; return tt.use(held) })
				_ = held.Unlock()
				next := (<-got).Token()
				if handoff := next == used; handoff != tt.wantHandoff {
					t.Errorf("handed off: %v, want %v", handoff, tt.wantHandoff)
				}
				_ = held.WithToken(func(token string) error { used = token; return nil })
				if used == next {
					t.Error("a released hold returned the next holder's token")
				}
			})
		})
	}
}

func TestLocalWaiterTimesOutWithErrHeldBetweenTwoClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		first := mustLock(t, a, "x", redlatch.Options{})
		got := inLine(t, a, 1, redlatch.Options{})
		last := startLock(t.Context(), a, redlatch.Options{MaxWait: time.Second})
		time.Sleep(time.Second - 5*time.Millisecond)
		m.set(func(m *meddler) {
			m.before = func(_ context.Context, verb string) {
				if verb == "join" {
					time.Sleep(10 * time.Millisecond)
				}
			}
		})
		mustUnlock(t, first)
		(<-got).Abandon()
		err := (<-last).err
		mustBe(t, err, redlatch.ErrHeld)
		mustNotBe(t, err, redlatch.ErrUnavailable)
	})
}
