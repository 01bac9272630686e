package redlatch_test

import (
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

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

// hotLock returns a hold of "x" that follows enough short holds to make the lock hot.
func hotLock(t *testing.T, l *redlatch.Locker) *redlatch.Held {
	held := mustLock(t, l, "x", redlatch.Options{})
	got := startWaiters(t, l, 20, redlatch.Options{})
	for range 20 {
		mustUnlock(t, held)
		held = <-got
	}
	return held
}

func TestDescriptionOnAHotLock(t *testing.T) {
	for name, tt := range map[string]struct {
		o     redlatch.Options
		delay time.Duration
		want  string
	}{
		"default":                  {},
		"after a pause":            {delay: time.Second, want: "mine"},
		"Confirm, as in elect":     {o: redlatch.Options{Confirm: true}, want: "mine"},
		"SealFail, as in once":     {o: redlatch.Options{OnSeal: lease.SealFail}, want: "mine"},
		"NoRenew, as in once.Mark": {o: redlatch.Options{NoRenew: true}, want: "mine"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b, _ := pair(t)
				held := hotLock(t, a)
				time.Sleep(tt.delay)
				tt.o.Note, tt.o.Labels = "mine", map[string]string{"request": "mine"}
				got := startWaiters(t, a, 1, tt.o)
				mustUnlock(t, held)
				held = <-got
				q := must(b.Inspect(t.Context(), "x"))
				for _, o := range []redlatch.Owner{held.Owner(), q.Holders()[0].Owner} {
					if o.Note != tt.want || o.Labels["request"] != tt.want {
						t.Errorf("got note %q and labels %v, want %q", o.Note, o.Labels, tt.want)
					}
				}
			})
		})
	}
}

func TestOversizedDescriptionIsRejectedOnAHotLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := pair(t)
		hotLock(t, a)
		long := strings.Repeat("&", lease.MaxOwner/3-2) // fits only before it is escaped
		for _, o := range []redlatch.Options{{Note: long}, {Labels: map[string]string{"k": long}}, {Labels: map[string]string{long: ""}}} {
			o.MaxWait = time.Second
			_, err := a.Lock(t.Context(), "x", o)
			mustBe(t, err, redlatch.ErrInvalid)
		}
	})
}

// A request's Note replaces the Locker's, which is too large to store.
func TestHotLockKeepsANoteThatItCannotOmit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := locker(t, memstore.New(), redlatch.Config{Owner: redlatch.Owner{Note: strings.Repeat("x", lease.MaxOwner)}})
		held := mustLock(t, l, "x", redlatch.Options{Note: "first"})
		got := startWaiters(t, l, 20, redlatch.Options{Note: "first"})
		for range 20 {
			mustUnlock(t, held)
			held = <-got
		}
		next := startLock(t.Context(), l, redlatch.Options{Note: "mine"})
		mustUnlock(t, held)
		if r := <-next; r.err != nil || r.held.Owner().Note != "mine" {
			t.Errorf("the note was omitted, or the request failed: %v", r.err)
		}
	})
}

func TestLockIsHotOnlyAfterSixteenShortHoldsInARow(t *testing.T) {
	for name, tt := range map[string]struct {
		holds    int
		lastHold time.Duration
		pause    time.Duration
		want     string
	}{
		"15 holds":          {holds: 15, want: "mine"},
		"16 holds":          {holds: 16},
		"a long hold":       {holds: 20, lastHold: turnLength, want: "mine"},
		"a pause of 99 ms":  {holds: 16, pause: 99 * ms},
		"a pause of 101 ms": {holds: 16, pause: 101 * ms, want: "mine"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, _, _ := pair(t)
				held := mustLock(t, a, "x", redlatch.Options{})
				got := startWaiters(t, a, tt.holds, redlatch.Options{})
				for i := range tt.holds {
					if i == tt.holds-1 {
						time.Sleep(tt.lastHold)
					}
					mustUnlock(t, held)
					held = <-got
				}
				time.Sleep(tt.pause)
				next := startLock(t.Context(), a, redlatch.Options{Note: "mine"})
				mustUnlock(t, held)
				if note := (<-next).held.Owner().Note; note != tt.want {
					t.Errorf("got the note %q, want %q", note, tt.want)
				}
			})
		})
	}
}

func TestSemaphoreIsNeverHot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := pair(t)
		o := redlatch.Options{Slots: 1}
		held := mustLock(t, a, "x", o)
		got := startWaiters(t, a, 20, o)
		for range 20 {
			mustUnlock(t, held)
			held = <-got
		}
		o.Note = "mine"
		next := startLock(t.Context(), a, o)
		mustUnlock(t, held)
		if note := (<-next).held.Owner().Note; note != o.Note {
			t.Errorf("got the note %q", note)
		}
	})
}
