package agent

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/elapsed"
)

// timeToStop waits for the loss of a hold, and returns how long its work may continue from then.
func (f *fixture) timeToStop(hold int) time.Duration {
	sent := time.Now()
	ms, ok := f.call("check", `"hold":%d,"wait_ms":-1`, hold).fails("lost").field("error.stop_ms").(float64)
	if !ok {
		return 0
	}
	return (time.Duration(ms)*time.Millisecond + elapsed.Tick - time.Since(sent)).Round(10 * time.Millisecond)
}

func TestLossReportsTheTimeToStop(t *testing.T) {
	const scheduled = `"graceful":true,"schedule":"0 * * * *","tz":"UTC"`
	for _, test := range []struct {
		name, op, fields string
		broken           string // the lock that an operator breaks
		now              bool
		want             time.Duration
	}{
		{name: "max hold", op: "acquire", fields: `"max_hold_ms":2000`, want: time.Second},
		{name: "graceful max hold", op: "acquire", fields: `"graceful":true,"max_hold_ms":2000`, want: 5 * time.Second},
		{name: "short TTL", op: "acquire", fields: `"graceful":true,"ttl_ms":6000,"max_hold_ms":9000`, want: time.Second},
		{name: "margin", op: "acquire", fields: `"graceful":true,"margin_ms":12000,"max_hold_ms":2000`, want: 12 * time.Second},
		{name: "no renewal", op: "acquire", fields: `"graceful":true,"no_renew":true`, want: time.Second},
		{name: "break", op: "acquire", fields: `"graceful":true`, broken: "x", want: 5 * time.Second},
		{name: "break now", op: "acquire", fields: `"graceful":true`, broken: "x", now: true},
		{name: "break of a second name", op: "acquire", fields: `"graceful":true,"names":["y"]`, broken: "y", want: 5 * time.Second},
		{name: "break now of a second name", op: "acquire", fields: `"graceful":true,"names":["y"]`, broken: "y", now: true},
		{name: "break of a scheduled job", op: "once", fields: scheduled, broken: "x", want: 5 * time.Second},
		{name: "break now of a scheduled job", op: "once", fields: scheduled, broken: "x", now: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			withAgent(t, func(t *testing.T, f *fixture) {
				hold := f.call(test.op, `"name":"x",%s`, test.fields).ok().id
				if test.broken != "" {
					must(f.rival.Break(t.Context(), test.broken, redlatch.BreakOptions{Now: test.now}))
				}
				if got := f.timeToStop(hold); got != test.want {
					t.Errorf("time to stop = %v, want %v", got, test.want)
				}
			})
		})
	}
}

func TestOutageLeavesTimeToStop(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		hold := f.call("acquire", `"name":"x","graceful":true`).ok().id
		f.store.failsRenewals.Store(true)
		if got, want := f.timeToStop(hold), 5*time.Second; got != want {
			t.Errorf("time to stop = %v, want %v", got, want)
		}
	})
}

func TestTimeToStopEnds(t *testing.T) {
	withAgent(t, func(_ *testing.T, f *fixture) {
		hold := f.call("acquire", `"name":"x","graceful":true,"max_hold_ms":2000`).ok().id
		f.call("check", `"hold":%d`, hold).has("margin_ms", 5000.0)
		time.Sleep(7 * time.Second)
		f.call("check", `"hold":%d`, hold).fails("lost").has("error.stop_ms", nil)
	})
}

func TestShortRenewalLeavesRoomForTheGracefulMargin(t *testing.T) {
	withAgent(t, func(_ *testing.T, f *fixture) {
		hold := f.call("acquire", `"name":"x","graceful":true`).ok().id
		f.call("renew", `"hold":%d,"ttl_ms":3000`, hold).has("ttl_ms", 10000.0)
	})
}
