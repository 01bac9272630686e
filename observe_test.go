package redlatch_test

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/memstore"
)

func TestObserverReceivesEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reported, later []string // later holds the asynchronous events
		var mu sync.Mutex
		note := func(what string, check func(e redlatch.Event) bool) func(redlatch.Event) {
			return func(e redlatch.Event) {
				mu.Lock()
				defer mu.Unlock()
				if e.Name != "x" || !check(e) {
					t.Errorf("%s: %+v", what, e)
				}
				all := &reported
				if what == "lost" || what == "released" {
					all = &later
				}
				if len(*all) == 0 || (*all)[len(*all)-1] != what {
					*all = append(*all, what)
				}
			}
		}
		m := &faultyStore{Store: memstore.New()}
		l := locker(t, m, redlatch.Config{Observer: redlatch.Observer{
			Waiting:  note("waiting", func(e redlatch.Event) bool { return e.Holder != nil && e.Ahead == 1 }),
			Waited:   note("waited", func(e redlatch.Event) bool { return e.Waited == time.Second/2 && e.Err == nil }),
			Acquired: note("acquired", func(e redlatch.Event) bool { return e.Fence > 0 }),
			Renewed:  note("renewed", func(e redlatch.Event) bool { return e.Slack > ttl/2 && e.Slack < ttl }),
			Lost:     note("lost", func(e redlatch.Event) bool { return errors.Is(e.Err, redlatch.ErrLost) && e.Held > ttl }),
			Released: note("released", func(e redlatch.Event) bool { return e.Held >= time.Second/2 }),
		}})
		held := mustLock(t, l, "x", redlatch.Options{TTL: ttl})
		time.AfterFunc(time.Second/2, func() { mustUnlock(t, held) })
		held2 := mustLock(t, l, "x", redlatch.Options{TTL: ttl})
		time.Sleep(2 * ttl)
		m.set(func(m *faultyStore) { m.down = true })
		awaitLoss(t, held2)
		m.set(func(m *faultyStore) { m.down = false })
		mustBe(t, held2.Unlock(), redlatch.ErrLost)
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		if got := strings.Join(reported, " "); got != "acquired waiting waited acquired renewed" {
			t.Errorf("events: %s", got)
		}
		if got := strings.Join(later, " "); got != "released lost" {
			t.Errorf("asynchronous events: %s", got)
		}
	})
}

// Metrics rely on exactly one final event per acquisition and per hold.
func TestObserverEventsArePaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		count := make(map[string]int)
		var refusals []error
		note := func(what string) func(redlatch.Event) {
			return func(e redlatch.Event) {
				mu.Lock()
				defer mu.Unlock()
				count[what]++
				if what == "refused" {
					refusals = append(refusals, e.Err)
				}
			}
		}
		m := &faultyStore{Store: memstore.New()}
		l, err := redlatch.New(m, redlatch.Config{KeepOnClose: true, Observer: redlatch.Observer{
			Waiting: note("waiting"), Waited: note("waited"), Acquired: note("acquired"), Refused: note("refused"),
			Lost: note("ended"), Released: note("ended"),
		}})
		if err != nil {
			t.Fatal(err)
		}
		ends := func(how string, end func(*redlatch.Held)) {
			t.Helper()
			before := count["ended"]
			end(mustLock(t, l, how, redlatch.Options{TTL: ttl}))
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			if n := count["ended"] - before; n != 1 {
				t.Errorf("%s: %d final events", how, n)
			}
		}
		ends("unlocked", func(h *redlatch.Held) { mustUnlock(t, h) })
		ends("abandoned", (*redlatch.Held).Abandon)
		ends("lost, and then unlocked", func(h *redlatch.Held) {
			m.set(func(m *faultyStore) { m.down = true })
			mustEnd(t, h.Context())
			_ = h.Unlock()
			m.set(func(m *faultyStore) { m.down = false })
		})
		ends("unlocked again after a timeout", func(h *redlatch.Held) {
			m.set(func(m *faultyStore) { m.mute = true })
			mustBe(t, h.Unlock(), redlatch.ErrUnavailable)
			m.set(func(m *faultyStore) { m.mute = false })
			_ = h.Unlock()
		})
		mustLock(t, l, "kept at Close", redlatch.Options{TTL: ttl})
		held := mustLock(t, l, "x", redlatch.Options{})
		for _, o := range []redlatch.Options{{MaxAttempts: 1}, {MaxWait: time.Second}, {TTL: -1}} {
			if _, err := l.Lock(t.Context(), "x", o); err == nil {
				t.Errorf("%+v: no error", o)
			}
		}
		if _, err := l.TryLock(t.Context(), "x", redlatch.Options{}); err == nil {
			t.Error("TryLock succeeded")
		}
		m.set(func(m *faultyStore) { m.down = true })
		if _, err := l.TryLock(t.Context(), "y", redlatch.Options{}); err == nil {
			t.Error("no error during an outage")
		}
		m.set(func(m *faultyStore) { m.down = false })
		mustUnlock(t, held)
		if err := l.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		mu.Lock()
		defer mu.Unlock()
		if count["acquired"] != 6 || count["ended"] != 6 || count["waiting"] != 1 || count["waited"] != 1 {
			t.Errorf("events: %v", count)
		}
		want := []error{redlatch.ErrHeld, redlatch.ErrHeld, redlatch.ErrInvalid, redlatch.ErrHeld, redlatch.ErrUnavailable}
		if len(refusals) != len(want) {
			t.Fatalf("refused: %v", refusals)
		}
		for i, err := range refusals {
			if !errors.Is(err, want[i]) {
				t.Errorf("refused: %v, want %v", err, want[i])
			}
		}
	})
}

func TestLateRenewalIsReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var late []redlatch.Event
		renewed := make(chan struct{}, 1)
		m := &faultyStore{Store: memstore.New()}
		l := locker(t, m, redlatch.Config{Observer: redlatch.Observer{
			Late: func(e redlatch.Event) { late = append(late, e) },
			Renewed: func(redlatch.Event) {
				select {
				case renewed <- struct{}{}:
				default:
				}
			},
		}})
		for what, o := range map[string]redlatch.Options{"without a margin": {TTL: ttl}, "with one": {TTL: ttl, StopMargin: ttl / 2}} {
			trust := ttl - o.StopMargin
			held := mustLock(t, l, "x", o)
			failFor := func(d time.Duration) {
				synctest.Wait()
				select {
				case <-renewed:
				default:
				}
				<-renewed
				m.set(func(m *faultyStore) { m.down = true })
				time.Sleep(d)
				m.set(func(m *faultyStore) { m.down = false })
			}
			failFor(trust / 2)
			<-renewed
			synctest.Wait()
			if len(late) != 0 {
				t.Errorf("%s: Late was reported with half of the lease remaining: %+v", what, late)
			}
			failFor(trust * 3 / 4)
			<-renewed
			synctest.Sleep(2 * ttl)
			if len(late) != 1 || late[0].Name != "x" || late[0].Fence != held.Fence() || late[0].Slack < o.StopMargin || late[0].Slack > o.StopMargin+trust/3 {
				t.Errorf("%s: events after one late renewal: %+v", what, late)
			}
			late = nil
			synctest.Wait()
			m.set(func(m *faultyStore) { m.down = true })
			mustEnd(t, held.Context())
			synctest.Wait()
			if len(late) != 1 || !errors.Is(late[0].Err, errDown) {
				t.Errorf("%s: events after failed renewals: %+v", what, late)
			}
			late = nil
			synctest.Wait()
			m.set(func(m *faultyStore) { m.down = false })
			mustBe(t, held.Unlock(), redlatch.ErrLost)
		}
	})
}

func TestRenewalAfterAPauseIsReportedAsLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		late := make(chan redlatch.Event, 1)
		l := locker(t, memstore.New(), redlatch.Config{Observer: redlatch.Observer{Late: func(e redlatch.Event) { late <- e }}})
		held := mustLock(t, l, "x", redlatch.Options{TTL: time.Hour})
		synctest.Wait() // all timers are set
		elapsed.Sleep(45 * time.Minute)
		select {
		case e := <-late:
			if e.Slack <= 0 || e.Slack > 15*time.Minute {
				t.Errorf("the slack is %v, want at most 15m", e.Slack)
			}
		case <-time.After(time.Minute):
			t.Error("no late renewal was reported")
		}
		mustUnlock(t, held)
	})
}

func TestObserverMayCallTheHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asks atomic.Pointer[redlatch.Held]
		asked := make(chan struct{}, 8)
		ask := func(redlatch.Event) {
			asks.Load().Valid()
			asks.Load().Until()
			_ = asks.Load().Unlock()
			asked <- struct{}{}
		}
		l := locker(t, memstore.New(), redlatch.Config{Observer: redlatch.Observer{Lost: ask, Released: ask}})
		held := mustLock(t, l, "x", redlatch.Options{TTL: ttl})
		asks.Store(held)
		mustUnlock(t, held)
		<-asked
		synctest.Wait()

		// Unlock itself detects the loss, because the process was paused.
		held = mustLock(t, l, "x", redlatch.Options{TTL: ttl, NoRenew: true})
		asks.Store(held)
		synctest.Wait()
		time.Sleep(trustOf(ttl))
		_ = held.Unlock() // the Observer may have unlocked it first
		<-asked
	})
}

// HTTP and gRPC servers recover from panics, so the program may outlive one in an Observer.
func TestRecoveredObserverPanicFreesTheLock(t *testing.T) {
	panicOnX := func(e redlatch.Event) {
		if e.Name == "x" && (e.Fence == 0 || e.Waited > 0) { // spare the first holder
			panic("observer")
		}
	}
	for event, observer := range map[string]redlatch.Observer{
		"Waiting": {Waiting: panicOnX}, "Waited": {Waited: panicOnX}, "Acquired": {Acquired: panicOnX},
	} {
		for path, o := range map[string]redlatch.Options{"local queue": {}, "direct": {Confirm: true}} {
			t.Run(event+"/"+path, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					l := locker(t, memstore.New(), redlatch.Config{Observer: observer})
					first := mustLock(t, l, "x", o)
					recovered := make(chan any, 1)
					go func() {
						defer func() { recovered <- recover() }()
						_, _ = l.LockAll(t.Context(), []string{"a", "x"}, o)
					}()
					time.Sleep(time.Second)
					mustUnlock(t, first)
					if got := <-recovered; got != "observer" {
						t.Errorf("recovered %v, want the observer's panic", got)
					}
					mustBeIdle(t, l, "a")
					mustBeIdle(t, l, "x")
				})
			})
		}
	}
}

func TestObserversForwardEveryEvent(t *testing.T) {
	for field := range reflect.TypeFor[redlatch.Observer]().Fields() {
		var calls []int
		observers := make([]redlatch.Observer, 3)
		if !reflect.ValueOf(redlatch.Observers(observers...)).IsZero() {
			t.Fatal("empty observers must combine to an empty one")
		}
		for _, i := range []int{0, 2} {
			record := func(redlatch.Event) { calls = append(calls, i) }
			reflect.ValueOf(&observers[i]).Elem().FieldByIndex(field.Index).Set(reflect.ValueOf(record))
		}
		combined := reflect.ValueOf(redlatch.Observers(observers...)).FieldByIndex(field.Index)
		combined.Interface().(func(redlatch.Event))(redlatch.Event{})
		if !slices.Equal(calls, []int{0, 2}) {
			t.Errorf("%s reached observers %v, want 0 and 2", field.Name, calls)
		}
	}
}

func TestEventIsComparableWithAnyContext(t *testing.T) {
	type incomparable struct {
		context.Context
		_ []int
	}
	seen := make(map[redlatch.Event]bool)
	l := locker(t, memstore.New(), redlatch.Config{Observer: redlatch.Observer{Acquired: func(e redlatch.Event) {
		_, seen[e] = e.Context().(incomparable)
		if !seen[e] {
			t.Errorf("the event's context is a %T, want the caller's", e.Context())
		}
	}}})
	mustUnlock(t, must(l.Lock(incomparable{Context: t.Context()}, "x", redlatch.Options{})))
	if len(seen) != 1 {
		t.Errorf("got %d events, want 1", len(seen))
	}
}
