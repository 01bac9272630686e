package agent

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
)

// warningsAfter lets time pass, and returns the warnings of the next response.
func (f *fixture) warningsAfter(d time.Duration) []any {
	time.Sleep(d)
	warnings, _ := f.call("ping", "").doc["warnings"].([]any)
	return warnings
}

func TestLongWaitWarnsOnceWithItsHolder(t *testing.T) {
	for _, tt := range []struct{ op, fields, busy string }{
		{"acquire", `"name":"x"`, "x"},
		{"acquire", `"name":"a","names":["x","z"]`, "x"},
		{"acquire_token", `"name":"x"`, "x"},
		{"once", `"name":"x","wait_ms":-1,"slot":"7","keep_ms":1000`, "x@7"},
		{"once", `"name":"x","wait_ms":-1,"after_ms":1000,"cache":true`, "x"},
	} {
		withAgent(t, func(t *testing.T, f *fixture) {
			rival := f.rivalLock(tt.busy)
			hold := f.send(tt.op, "%s", tt.fields)
			if got := f.warningsAfter(29 * time.Second); got != nil {
				t.Errorf("%s: early warnings %q", tt.fields, got)
			}
			want := fmt.Sprintf(`still waiting for lock %q after 30s: it is held by rival`, tt.busy)
			if got := f.warningsAfter(10 * time.Minute); len(got) != 1 || !strings.HasPrefix(got[0].(string), want) {
				t.Errorf("%s: warnings %q, want one that begins with %q", tt.fields, got, want)
			}
			f.unlock(rival)
			f.receive(hold).ok().has("warnings", nil)
		})
	}
}

func TestOtherWaitsDoNotWarn(t *testing.T) {
	for _, fields := range []string{
		`"name":"busy","candidate":true`,
		`"name":"busy","wait_ms":600000`,
		`"name":"busy","max_attempts":1000`,
		`"name":"free"`,
	} {
		withAgent(t, func(t *testing.T, f *fixture) {
			f.rivalLock("busy")
			f.send("acquire", "%s", fields)
			if got := f.warningsAfter(time.Minute); got != nil {
				t.Errorf("%s: warnings %q", fields, got)
			}
		})
	}
}

func TestCrowdOfLongWaitsIsLimited(t *testing.T) {
	for _, tt := range []struct{ names, want int }{{1, 1}, {50, maxLongWaits}} {
		withAgent(t, func(t *testing.T, f *fixture) {
			for i := range tt.names {
				f.rivalLock(fmt.Sprint("x", i))
			}
			for round := range 2 {
				for i := range 50 {
					f.send("acquire", `"name":"x%d"`, i%tt.names)
				}
				if got := f.warningsAfter(time.Minute); len(got) != tt.want {
					t.Errorf("%d names, round %d: %d warnings, want %d", tt.names, round, len(got), tt.want)
				}
			}
		})
	}
}

func TestLongWaitWithoutAHolderSaysSo(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		f.unlock(must(f.rival.TryLock(t.Context(), "x", redlatch.Options{HoldAtLeast: time.Hour})))
		f.send("acquire", `"name":"x"`)
		time.Sleep(time.Minute)
		f.call("ping", "").mentions("warnings", "it has no holder now")
	})
}

func TestLongWaitInAnOutageWarnsWithTheCause(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		f.defaults.RetryFor = Forever
		f.store.down.Store(true)
		f.send("acquire", `"name":"x"`)
		time.Sleep(time.Minute)
		f.call("ping", "").mentions("warnings", "its holder is unknown: ")
	})
}
