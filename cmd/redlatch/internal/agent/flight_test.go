package agent

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/once"
)

// The record is forgotten while the response to an earlier request is in transit.
func TestRequestDoesNotShareAnEarlierRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g flightGroup
		arrived, results := make(chan struct{}), make(chan error)
		request := func(err error) {
			go func() {
				_, err := g.do(t.Context(), flightKey{}, new(atomic.Bool), false, func() (*redlatch.Held, error) {
					<-arrived
					return nil, err
				})
				results <- err
			}()
			synctest.Wait()
		}
		request(once.ErrDone)
		request(nil)
		close(arrived)
		if a, b := <-results, <-results; errors.Is(a, once.ErrDone) == errors.Is(b, once.ErrDone) {
			t.Errorf("got %v and %v, want one record and one grant", a, b)
		}
	})
}

// A second call to the store could find the notice removed, and wait for another load.
func TestNoticeReachesEveryWaiter(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		const load = `"name":"x","after_ms":5000,"cache":true,"notice":true,"wait_ms":-1`
		hold := f.call("once", load).ok().id
		waiters := []int{f.send("once", load), f.send("once", load), f.send("once", load)}
		synctest.Wait()
		joins := f.store.joins.Load()
		f.call("release", `"hold":%d,"value":"v1"`, hold).ok()
		for _, id := range waiters {
			f.receive(id).fails("done").has("error.done.value", "v1")
		}
		if n := f.store.joins.Load() - joins; n != 0 {
			t.Errorf("%d more joins, want none", n)
		}
	})
}

func TestRetryReplacesTheConfiguredLimit(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		f.defaults.RetryFor = Forever
		f.store.down.Store(true)
		start := time.Now()
		f.call("once", `"name":"x","after_ms":5000,"wait_ms":-1,"retry_ms":2000`).fails("unavailable")
		if took := time.Since(start); took != 2*time.Second {
			t.Errorf("failed after %v, want 2s", took)
		}
	})
}

// Each request gets its turn when the wait of the previous one ends, 2 ms before its own does.
func TestLateTurnDoesNotBlameAHealthyStore(t *testing.T) {
	for name, request := range map[string]string{
		"cache entry": `"name":"x","after_ms":5000,"cache":true,"wait_ms":2000`,
		"job":         `"name":"x","after_ms":5000,"wait_ms":2000`,
	} {
		for _, roundTrip := range []time.Duration{time.Millisecond, 3 * time.Millisecond, 70 * time.Millisecond} {
			t.Run(name+"/"+roundTrip.String(), func(t *testing.T) {
				withAgent(t, func(t *testing.T, f *fixture) {
					f.rivalLock("x")
					f.store.joinDelay.Store(int64(roundTrip))
					var requests []int
					for range 20 {
						requests = append(requests, f.send("once", "%s", request))
						time.Sleep(2 * time.Millisecond)
					}
					for _, id := range requests {
						f.receive(id).fails("held")
					}
				})
			})
		}
	}
}

func TestHungStoreAtMostDoublesTheWaitOfALateTurn(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		const request = `"name":"x","after_ms":5000,"cache":true,"wait_ms":500`
		f.store.joinDelay.Store(int64(time.Hour))
		start := time.Now()
		first := f.send("once", request)
		time.Sleep(50 * time.Millisecond)
		second := f.send("once", request)
		f.receive(first).fails("unavailable")
		if took := time.Since(start); took != 500*time.Millisecond {
			t.Errorf("the first request failed after %v, want 500ms", took)
		}
		f.receive(second).fails("unavailable")
		if took := time.Since(start) - 50*time.Millisecond; took > time.Second {
			t.Errorf("the second request failed after %v, want at most 1s", took)
		}
	})
}

const fillRequest = `"name":"x","after_ms":5000,"cache":true,"wait_ms":-1`

// Every load fails, so each waiter loads once.
func TestOldWaiterYieldsItsFirstGrantToANewOne(t *testing.T) {
	const forever = -1
	for _, tt := range []struct {
		name     string
		interval time.Duration // between the waiters' arrivals
		waitMS   int
		release  string
		order    []int
	}{
		{"same age", time.Millisecond, forever, "failed", []int{0, 1, 2, 3, 4, 5}},
		{"different ages", time.Second, forever, "failed", []int{5, 0, 1, 2, 3, 4}},
		{"long wait", time.Second, 600_000, "failed", []int{5, 0, 1, 2, 3, 4}},
		{"short wait", time.Second, 7_000, "failed", []int{0, 1, 2, 3, 4, 5}},
		{"short wait and interrupted loads", time.Second, 7_000, "interrupted", []int{0, 5, 1, 2, 3, 4}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withAgent(t, func(t *testing.T, f *fixture) {
				holder := f.call("once", fillRequest).ok().id
				var waiters []int
				for range tt.order {
					waiters = append(waiters, f.send("once", `"name":"x","after_ms":5000,"cache":true,"wait_ms":%d`, tt.waitMS))
					time.Sleep(tt.interval)
				}
				for _, position := range tt.order {
					f.call("release", `"hold":%d,%q:true`, holder, tt.release).ok()
					holder = waiters[position]
					f.receive(holder).ok().has("waited", true)
				}
			})
		})
	}
}

// Each process has one waiter, so no agent has a newer request of its own.
func TestNewestWaiterOfSeveralProcessesLoads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store memstore.Store
		newLocker := func() *redlatch.Locker {
			locks := must(redlatch.New(&store, redlatch.Config{}))
			t.Cleanup(func() { _ = locks.Close(context.Background()) })
			return locks
		}
		failing := must(newLocker().TryLock(t.Context(), "x", redlatch.Options{}))
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		loaders := make(chan int)
		for process := range 4 {
			locks := newLocker()
			go func() {
				var g flightGroup
				var waited atomic.Bool
				waited.Store(true)
				held := must(g.do(ctx, flightKey{cache: true}, &waited, true, func() (*redlatch.Held, error) {
					return locks.Lock(ctx, "x", redlatch.Options{})
				}))
				loaders <- process
				_ = held.Unlock()
			}()
			time.Sleep(time.Second)
		}
		_ = failing.Unlock()
		if order := []int{<-loaders, <-loaders, <-loaders, <-loaders}; !slices.Equal(order, []int{3, 2, 1, 0}) {
			t.Errorf("the processes loaded in the order %v, want the newest first", order)
		}
		synctest.Wait()
	})
}

func TestCrowdWhoseLoadsAllFailPausesOnce(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		holder := f.call("once", fillRequest).ok().id
		var crowd []int
		for range 100 {
			crowd = append(crowd, f.send("once", fillRequest))
			synctest.Wait()
		}
		time.Sleep(time.Minute)
		start := time.Now()
		for _, next := range slices.Concat(crowd[99:], crowd[:99]) {
			f.call("release", `"hold":%d,"failed":true`, holder).ok()
			holder = f.receive(next).ok().id
		}
		if took := time.Since(start); took != time.Second {
			t.Errorf("the loads took %v, want one pause of 1s", took)
		}
	})
}

func TestFailedLoadCostsACrowdAFewJoins(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		holder := f.call("once", fillRequest).ok().id
		var crowd []int
		for range 500 {
			crowd = append(crowd, f.send("once", fillRequest))
		}
		time.Sleep(time.Second)
		newest := f.send("once", fillRequest)
		synctest.Wait()
		joins := f.store.joins.Load()
		f.call("release", `"hold":%d,"failed":true`, holder).ok()
		f.receive(newest).ok()
		f.call("release", `"hold":%d,"value":"v1"`, newest).ok()
		for _, id := range crowd {
			f.receive(id).fails("done").has("error.done.value", "v1")
		}
		if n := f.store.joins.Load() - joins; n > 5 {
			t.Errorf("%d more joins, want at most 5", n)
		}
	})
}

// Under steady traffic, a much newer request arrives during every call to a slow store.
func TestSlowStoreDoesNotPreventALoad(t *testing.T) {
	for _, tt := range []struct {
		name      string
		contended bool
	}{{"free entry", false}, {"after a failed load", true}} {
		t.Run(tt.name, func(t *testing.T) {
			withAgent(t, func(t *testing.T, f *fixture) {
				var failing *redlatch.Held
				if tt.contended {
					failing = f.rivalLock("x")
				}
				f.store.joinDelay.Store(int64(950 * time.Millisecond))
				var requests []int
				for i := range 50 {
					if i == 20 && tt.contended {
						f.unlock(failing)
					}
					requests = append(requests, f.send("once", fillRequest))
					time.Sleep(100 * time.Millisecond)
				}
				granted := slices.IndexFunc(requests, func(id int) bool { return len(f.inbox(id)) > 0 })
				if granted < 0 {
					t.Fatal("no request was granted the lock")
				}
				if hasYielded := granted > 0; hasYielded != tt.contended {
					t.Errorf("request %d was granted the lock", granted)
				}
			})
		})
	}
}

// The other process queued first, so the newest request is still waiting when it is canceled.
func TestTurnReturnsIfTheNewestRequestIsCanceled(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		holder := f.call("once", fillRequest).ok().id
		oldest := f.send("once", fillRequest)
		time.Sleep(time.Second)
		newest := f.send("once", fillRequest)
		other := make(chan *redlatch.Held)
		go func() { other <- must(f.rival.Lock(t.Context(), "x", redlatch.Options{MaxWait: time.Minute})) }()
		synctest.Wait()
		f.call("release", `"hold":%d,"failed":true`, holder).ok()
		held := <-other
		f.call("cancel", `"hold":%d`, newest).ok()
		f.receive(newest).fails("canceled")
		f.unlock(held)
		f.receive(oldest).ok().has("waited", true)
	})
}

func TestLoadsFollowOneAnotherIfAYieldCannotRelease(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		failing := f.rivalLock("x")
		oldest := f.send("once", fillRequest)
		time.Sleep(time.Second)
		newest := f.send("once", fillRequest)
		synctest.Wait()
		f.store.failsReleases.Store(true)
		f.unlock(failing)
		time.Sleep(10 * time.Second)
		if n := len(f.inbox(oldest)) + len(f.inbox(newest)); n != 0 {
			t.Fatalf("%d responses before the release, want none", n)
		}
		f.store.failsReleases.Store(false)
		f.receive(newest).ok()
		f.call("release", `"hold":%d,"value":"v1"`, newest).ok()
		f.receive(oldest).fails("done").has("error.done.value", "v1")
	})
}

// A client that forgets an entry takes the lock only to wait for the load in progress.
func TestRequestThatKeepsNothingDoesNotYield(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		holder := f.call("once", fillRequest).ok().id
		forget := f.send("once", `"name":"x","after_ms":1,"cache":true,"wait_ms":-1`)
		time.Sleep(time.Second)
		newest := f.send("once", fillRequest)
		synctest.Wait()
		f.call("release", `"hold":%d,"failed":true`, holder).ok()
		f.receive(forget).ok()
		f.call("release", `"hold":%d,"failed":true`, forget).ok()
		f.receive(newest).ok()
	})
}

func TestWaitersForAJobAreGrantedInOrder(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		const job = `"name":"x","every_ms":5000,"wait_ms":-1`
		holder := f.call("once", job).ok().id
		var waiters []int
		for range 4 {
			waiters = append(waiters, f.send("once", job))
			time.Sleep(time.Second)
		}
		for _, next := range waiters {
			f.call("release", `"hold":%d,"failed":true`, holder).ok()
			holder = f.receive(next).ok().id
		}
	})
}

func TestGrantOfAFreeEntryHasNotWaited(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		f.call("once", fillRequest).ok().has("waited", nil)
	})
}

// A request can receive its turn at the moment at which its wait ends.
func TestCanceledRequestsPassOnTheirTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g flightGroup
		ctx, cancel := context.WithCancel(t.Context())
		for range 100 {
			go func() {
				_, _ = g.do(ctx, flightKey{cache: true}, new(atomic.Bool), true, func() (*redlatch.Held, error) {
					<-ctx.Done()
					return nil, ctx.Err()
				})
			}()
		}
		synctest.Wait()
		time.AfterFunc(time.Second, cancel)
		if _, err := g.do(t.Context(), flightKey{cache: true}, new(atomic.Bool), true, func() (*redlatch.Held, error) { return nil, nil }); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if len(g.flights) != 0 {
			t.Errorf("%d waits remain, want none", len(g.flights))
		}
	})
}
