package admin

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/memstore"
)

func TestDashboardShortensNoPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks, err := redlatch.New(memstore.New(), redlatch.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = locks.Close(context.Background()) }()
		cli, dashboard := Operator{Locks: locks, Via: "cli"}, Operator{Locks: locks, Via: ViaDashboard}
		wantLeft := func(when string, want time.Duration) {
			t.Helper()
			rules, err := jobstate.Of(locks).Pauses(t.Context())
			if p := rules.Match("a/x"); err != nil || p == nil || p.Left != want {
				t.Fatalf("%s: rules %+v and error %v, want a pause of %v", when, rules, err, want)
			}
		}
		for _, step := range []struct {
			name         string
			op           Operator
			length, want time.Duration
			rejected     bool
		}{
			{"the account that runs serve", cli, 8 * time.Hour, 8 * time.Hour, false},
			{"a shorter pause in the dashboard", dashboard, time.Hour, 8 * time.Hour, false},
			{"another user's longer pause", dashboard, 9 * time.Hour, 8 * time.Hour, true},
			{"another user's shorter pause", dashboard, time.Minute, 8 * time.Hour, true},
		} {
			if _, err := step.op.Pause(t.Context(), "a/", step.length, ""); (err != nil) != step.rejected {
				t.Errorf("%s: Pause returned %v", step.name, err)
			}
			wantLeft(step.name, step.want)
		}
		if r, err := dashboard.ResumeOf(t.Context(), "a/", "deploy"); err != nil || r.Outcome != NotPaused {
			t.Errorf("ResumeOf an owner without a pause = %q, %v", r.Outcome, err)
		}
		wantLeft("after resuming for another owner", 8*time.Hour)
		if _, err := dashboard.Resume(t.Context(), "a/"); err != nil {
			t.Fatal(err)
		}
		wantLeft("after the dashboard resumed", 8*time.Hour)
	})
}
