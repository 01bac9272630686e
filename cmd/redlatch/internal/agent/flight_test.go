package agent

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/once"
)

// The record is forgotten while the response to an earlier request is in transit.
func TestRequestDoesNotShareAnEarlierRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g flightGroup
		arrived, results := make(chan struct{}), make(chan error)
		request := func(err error) {
			go func() {
				_, err := g.do(t.Context(), flightKey{}, func() (*redlatch.Held, error) {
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
