package agent

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch"
)

func TestWaitSurvivesBriefOutages(t *testing.T) {
	for op, fields := range map[string]string{"acquire": `"wait_ms":600000`, "once": `"wait_ms":-1,"every_ms":1000`} {
		withAgent(t, func(t *testing.T, f *fixture) {
			f.defaults.RetryFor = 10 * time.Second
			rival := f.rivalLock("x")
			f.store.down.Store(true)
			hold := f.send(op, `"name":"x",%s`, fields)
			for range 3 { // separate outages do not add up
				f.store.down.Store(true)
				time.Sleep(9 * time.Second)
				f.store.down.Store(false)
				time.Sleep(time.Minute)
				f.wantClaims("x", 2)
			}
			f.unlock(rival)
			f.receive(hold).ok()
			f.wantClaims("x", 1)
		})
	}
}

func TestRetriesAreLimited(t *testing.T) {
	for _, tt := range []struct {
		fields         string
		retryFor, want time.Duration
	}{
		{`"wait_ms":-1`, 10 * time.Second, 10 * time.Second},
		{`"wait_ms":3000`, 10 * time.Second, 3 * time.Second},
		{`"wait_ms":60000`, Forever, time.Minute},
		{`"wait_ms":-1`, 0, 0},
		{`"wait_ms":0`, Forever, 0},
		{`"max_attempts":3`, Forever, 0},
	} {
		withAgent(t, func(t *testing.T, f *fixture) {
			f.defaults.RetryFor = tt.retryFor
			f.store.down.Store(true)
			start := time.Now()
			f.call("acquire", `"name":"x",%s`, tt.fields).fails("unavailable")
			if got := time.Since(start); got > tt.want || got < tt.want-time.Second {
				t.Errorf("%s, retrying for %v: failed after %v, want %v", tt.fields, tt.retryFor, got, tt.want)
			}
		})
	}
}

func TestCancelEndsRetries(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		f.defaults.RetryFor = Forever
		f.store.down.Store(true)
		hold := f.send("acquire", `"name":"x"`)
		time.Sleep(time.Second)
		f.call("cancel", `"hold":%d`, hold).ok()
		f.receive(hold).fails("canceled")
	})
}

func TestWaiterKeepsItsPositionInAnOutage(t *testing.T) {
	for op, fields := range map[string]string{"acquire": `"wait_ms":-1`, "once": `"wait_ms":-1,"every_ms":1000`} {
		withAgent(t, func(t *testing.T, f *fixture) {
			f.defaults.RetryFor = time.Minute
			rival := f.rivalLock("x")
			hold := f.send(op, `"name":"x",%s`, fields)
			f.wantClaims("x", 2)
			later := make(chan *redlatch.Held)
			go func() { later <- must(f.rival.Lock(t.Context(), "x", redlatch.Options{Confirm: true})) }()
			f.wantClaims("x", 3)
			f.store.down.Store(true)
			time.Sleep(5 * time.Second)
			f.store.down.Store(false)
			time.Sleep(5 * time.Second)
			f.unlock(rival)
			f.call("cancel", `"hold":%d`, f.receive(hold).ok().id).ok()
			f.unlock(<-later)
		})
	}
}
