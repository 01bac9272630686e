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
		{`"wait_ms":60000,"candidate":true`, Forever, time.Minute},
		{`"wait_ms":-1,"candidate":true`, time.Minute, time.Minute},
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

// A client falls back after an outage, so it must not learn of one while the holder may be working.
func TestKnownHolderOutranksAnOutage(t *testing.T) {
	const (
		outageStart = 10*time.Minute + 500*time.Millisecond
		retryFor    = 10 * time.Second
	)
	for _, tt := range []struct {
		op, fields     string
		holdersTTL     time.Duration
		code           string
		earliest, last time.Duration // from the start of the outage
	}{
		{"acquire", `"wait_ms":-1`, 30 * time.Second, "unavailable", 30 * time.Second, 31 * time.Second},
		{"acquire", `"wait_ms":-1,"shared":true`, 30 * time.Second, "unavailable", 30 * time.Second, 31 * time.Second},
		{"acquire", `"wait_ms":-1`, 5 * time.Minute, "unavailable", 5 * time.Minute, 8 * time.Minute},
		{"acquire", `"wait_ms":-1,"ttl_ms":3000`, 3 * time.Second, "unavailable", retryFor, retryFor + time.Second},
		{"acquire", `"wait_ms":620500`, 30 * time.Second, "held", 20 * time.Second, 20 * time.Second},
		{"acquire", `"wait_ms":605500`, 30 * time.Second, "held", 5 * time.Second, 5 * time.Second},
		{"acquire", `"max_attempts":2,"attempt_wait_ms":3600000`, 30 * time.Second, "held", 0, retryFor},
		{"once", `"wait_ms":-1,"every_ms":1000`, 30 * time.Second, "unavailable", 30 * time.Second, 31 * time.Second},
		{"once", `"wait_ms":620500,"every_ms":1000`, 30 * time.Second, "held", 20 * time.Second, 20 * time.Second},
		{"acquire_token", `"wait_ms":-1`, 30 * time.Second, "unavailable", retryFor, retryFor + time.Second},
	} {
		withAgent(t, func(t *testing.T, f *fixture) {
			f.defaults.RetryFor = retryFor
			must(f.rival.TryLock(t.Context(), "x", redlatch.Options{TTL: tt.holdersTTL}))
			waiter := f.send(tt.op, `"name":"x",%s`, tt.fields)
			time.Sleep(outageStart)
			f.store.down.Store(true)
			start := time.Now()
			code := f.receive(waiter).field("error.code")
			if took := time.Since(start); code != tt.code || took < tt.earliest || took > tt.last {
				t.Errorf("%s with %s: %v after %v, want %s after %v to %v", tt.op, tt.fields, code, took, tt.code, tt.earliest, tt.last)
			}
		})
	}
}

func TestHolderOfTheSameAgentOutranksAnOutage(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		f.defaults.RetryFor = 10 * time.Second
		f.call("acquire", `"name":"x"`).ok()
		f.store.down.Store(true)
		f.call("acquire", `"name":"x","wait_ms":20000`).fails("held")
	})
}

func TestCacheDoesNotWaitForAKnownLoaderInAnOutage(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		f.defaults.RetryFor = 10 * time.Second
		const fields = `"name":"x","cache":true,"after_ms":60000,"wait_ms":20000`
		f.call("once", fields).ok()
		waiter := f.send("once", fields+`,"retry_ms":2000`)
		time.Sleep(time.Second)
		f.store.down.Store(true)
		f.receive(waiter).fails("unavailable")
	})
}

func TestStopOfTheClientDoesNotRestartItsWait(t *testing.T) {
	const wait = 20 * time.Second
	for _, stoppedFor := range []time.Duration{wait / 2, 2 * wait} {
		withAgent(t, func(t *testing.T, f *fixture) {
			defer f.unlock(f.rivalLock("x"))
			began := time.Now()
			request := f.send("acquire", `"name":"x","wait_ms":%d`, wait.Milliseconds())
			f.process.stopped.Store(true)
			time.Sleep(stoppedFor)
			f.process.stopped.Store(false)
			f.receive(request).fails("held")
			if took, want := time.Since(began), max(wait, stoppedFor); took < want || took > want+time.Second {
				t.Errorf("with a stop of %v, the request took %v, want %v", stoppedFor, took, want)
			}
		})
	}
}
