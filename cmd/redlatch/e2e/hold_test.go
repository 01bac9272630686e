//go:build unix

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
)

func TestReservationShowsReason(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		start(t, store, "hold", "--for", "2h", "--owner", "ann", "--note", "db migration", "x").want(0)
		for _, args := range [][]string{{"run", "x", "--", "true"}, {"acquire", "--ttl", longTTL, "x"}, {"wait", "--timeout", shortWait, "x"}} {
			wantContains(t, start(t, store, args...).want(codeHeld).err.String(), "held by ann, who reserved it (db migration) for 1h59m")
		}
	})
}

// The hint is shown to the owner, even while waiting, but not to other users.
func TestOwnReservationShowsEndHint(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	start(t, store, "hold", "--for", "2h", "x").want(0)
	how := "this is your reservation: " + suggestion(store, "hold", "x", "--end") + " ends it"
	for _, args := range [][]string{{"run", "x", "--", "true"}, {"acquire", "--ttl", longTTL, "x"}, {"hold", "--for", "1h", "x"}} {
		wantContains(t, start(t, store, args...).want(codeHeld).err.String(), how)
	}
	if said := start(t, store, "run", "--owner", "ann", "x", "--", "true").want(codeHeld).err.String(); strings.Contains(said, how) {
		t.Errorf("output for ann = %q", said)
	}
	waiter := start(t, store, "run", "-w", "forever", "x", "--", "true")
	waiter.waitFor(&waiter.err, how)
	start(t, store, "hold", "--end", "x").want(0)
	waiter.want(0)
}

func TestHold(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		start(t, store, "hold", "x").want(codeUsage)
		wantContains(t, start(t, store, "hold", "x", "--for", "2h", "--owner", "ann", "--note", "db migration").want(0).err.String(), "x is reserved by ann for 2h")
		page := start(t, store, "who", "x").want(0).out.String()
		wantContains(t, page, "x is RESERVED", "holder   ann", "redlatch hold", "note     db migration")
		if doc := document(t, start(t, store, "who", "--json", "x").want(0).out.String()); doc["state"] != "reserved" {
			t.Errorf("who printed %v", doc)
		}
		start(t, store, "run", "x", "--", "true").want(codeHeld)
		start(t, store, "hold", "x", "--for", "1h", "--owner", "bob").want(codeHeld)
		wantContains(t, start(t, store, "hold", "--end", "--owner", "bob", "x").want(codeHeld).err.String(), "x is not reserved by bob", "ann")
		wantContains(t, start(t, store, "hold", "--extend", "--for", "4h", "--owner", "bob", "x").want(codeHeld).err.String(), "x is not reserved by bob", "ann")
		wantContains(t, start(t, store, "hold", "--extend", "--for", "4h", "--owner", "ann", "x").want(0).err.String(), "x is reserved by ann for 4h or longer")
		start(t, store, "hold", "--extend", "--for", "1h", "--owner", "ann", "x").want(0) // does not shorten the reservation
		holder := document(t, start(t, store, "who", "--json", "x").want(0).out.String())["holders"].([]any)[0].(map[string]any)
		if left := holder["ttl_left_ms"].(float64); left < 3.9*3600_000 {
			t.Errorf("remaining = %v ms, want about 4 hours", left)
		}
		wantContains(t, start(t, store, "hold", "--end", "--owner", "ann", "x").want(0).err.String(), "no longer reserved")
		wantContains(t, start(t, store, "hold", "--extend", "--for", "4h", "--owner", "ann", "x").want(codeHeld).err.String(), "x is no longer reserved", suggestion(store, "hold", "x", "--for", "4h"))
		for _, outcome := range []string{"released", "not_held"} {
			if outcome == "released" {
				start(t, store, "hold", "x", "--for", "1h").want(0)
			}
			if doc := document(t, start(t, store, "hold", "--end", "--json", "x").want(0).out.String()); doc["schema"] != "redlatch.release/v1" || doc["outcome"] != outcome {
				t.Errorf("hold --end printed %v, want %s", doc, outcome)
			}
		}
		wantContains(t, start(t, store, "hold", "--end", "--owner", "ann", "x").want(0).err.String(), "is not reserved")
		start(t, store, "run", "x", "--", "true").want(0)
		acquired(t, store, "x")
		start(t, store, "hold", "--end", "x").want(codeHeld)
	})
}

func TestHoldRejectsWhatItCannotBlock(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	wantContains(t, start(t, store, "hold", "-q", "weekly/*", "--for", "2h").want(codeUsage).err.String(), "not a pattern", suggestion(store, "pause", "weekly/", "--for", "2h"))
	wantContains(t, start(t, store, "is-held", "nightly*").want(codeFree).err.String(), "not a pattern")
	wantContains(t, start(t, store, "hold", "new", "--for", "2h").want(0).err.String(), "once --per")
	start(t, store, "once", "--per", "day", "job", "true").want(0)
	wantContains(t, start(t, store, "hold", "-q", "job", "--for", "2h").want(codeUsage).err.String(), "would not block")
	start(t, store, "is-held", "job").want(codeFree)
}

func TestBreakingReservationReportsNoOverlap(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T, store string) {
		breakReservation := func(flags ...string) *proc {
			start(t, store, "hold", "x", "--for", "2h").want(0)
			return start(t, store, append([]string{"break", "x", "--yes", "--reason", "done"}, flags...)...).want(0)
		}
		if got := breakReservation().err.String(); strings.Contains(got, "overlap") {
			t.Errorf("stderr = %q, want no warning", got)
		}
		if doc := document(t, breakReservation("--json").out.String()); doc["may_work_ms"] != 0.0 {
			t.Errorf("may_work_ms = %v, want 0", doc["may_work_ms"])
		}
		breakReservation("--take")
		start(t, store, "is-held", "x").want(0)
		start(t, store, "hold", "--end", "x").want(0) // there is no holder to wait for
	})
}

func TestReservationLongerThanRedlockLimitIsRejected(t *testing.T) {
	t.Parallel()
	store := &app.Store{URL: "redlock://a,b,c"}
	if err := store.CheckReservationLength(time.Minute); err != nil {
		t.Error(err)
	}
	wantContains(t, fmt.Sprint(store.CheckReservationLength(2*time.Hour)), "--for 2h exceeds longest_ttl (1m)")
}
