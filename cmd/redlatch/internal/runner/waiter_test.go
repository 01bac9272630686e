package runner

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/console"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/quorum"
)

// failingRenewals is a store that grants locks and renews none.
type failingRenewals struct{ driver.Store }

func (failingRenewals) Renew(_ context.Context, refs []driver.Ref) []driver.Outcome {
	return slices.Repeat([]driver.Outcome{{Err: errors.New("connection refused")}}, len(refs))
}

// A leader that is re-elected after an outage must not report the old renewal error.
func TestNewClaimClearsRenewalError(t *testing.T) {
	t.Parallel()
	store := &monitor{Store: failingRenewals{memstore.New()}, changed: make(chan struct{}, 1)}
	store.Renew(t.Context(), []driver.Ref{{Name: "x"}})
	if store.lastRenewalError() == nil {
		t.Error("the failed renewal was not recorded")
	}
	if _, err := store.Join(t.Context(), "x", lease.Claim{ID: "next", TTL: time.Minute}); err != nil {
		t.Fatal(err)
	}
	if err := store.lastRenewalError(); err != nil {
		t.Errorf("lastRenewalError after Join = %q, want nil", err)
	}
}

// After an outage, the lock may be granted before the progress report reads its holder.
func TestProgressIgnoresOwnClaim(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var stderr bytes.Buffer
		r := &job{mode: runMode{}, App: &app.App{Console: console.New(io.Discard, &stderr)}, o: &Options{Wait: time.Hour}, name: "n", store: &app.Store{Store: memstore.New()}}
		r.waiter = newWaiter(r)
		ours, err := redlatch.New(r.waiter.store, redlatch.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = ours.Close(t.Context()) }()
		r.locks = ours
		held, err := ours.TryLock(t.Context(), "n", redlatch.Options{})
		if err != nil {
			t.Fatal(err)
		}
		r.waiter.begin()
		r.waiter.report()
		if stderr.Len() > 0 {
			t.Errorf("printed %q for its own claim", &stderr)
		}
		if err := held.Unlock(); err != nil {
			t.Fatal(err)
		}
		r.waiter.report()
		if stderr.Len() > 0 {
			t.Errorf("printed %q for a free lock", &stderr)
		}
		other, err := redlatch.New(r.store.Store, redlatch.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = other.Close(t.Context()) }()
		if _, err := other.TryLock(t.Context(), "n", redlatch.Options{}); err != nil {
			t.Fatal(err)
		}
		r.waiter.report()
		if got, want := stderr.String(), "waiting for n - held by "; !strings.Contains(got, want) {
			t.Errorf("stderr = %q, want it to contain %q", got, want)
		}
	})
}

func TestQuorumWarmupIsReportedOnce(t *testing.T) {
	t.Parallel()
	var stderr strings.Builder
	w := &waiter{
		job:        &job{mode: runMode{}, App: &app.App{Console: console.New(io.Discard, &stderr)}, o: &Options{}, store: &app.Store{}},
		nextReport: time.NewTimer(time.Hour),
		outage:     &quorum.WarmupError{Wait: time.Minute},
	}
	w.reportOutage()
	if stderr.Len() > 0 {
		t.Errorf("printed %q before the final error", stderr.String())
	}
	w.job.o.OnUnavailable = UnavailableWait
	w.reportOutage()
	if got, want := stderr.String(), "1m0s"; !strings.Contains(got, want) {
		t.Errorf("stderr = %q, want it to contain %q", got, want)
	}
}

// --retry-start limits only the retries of an outage.
func TestReportOfABusyStoreNamesNoRetryLimit(t *testing.T) {
	t.Parallel()
	var stderr strings.Builder
	o := NewOptions()
	w := &waiter{
		job:        &job{mode: runMode{}, App: &app.App{Console: console.New(io.Discard, &stderr)}, o: &o, store: &app.Store{}},
		nextReport: time.NewTimer(time.Hour),
		outage:     &driver.Fault{Err: errors.New("no claim has a majority"), Crowded: true},
	}
	w.reportOutage()
	if got, want := stderr.String(), "still retrying"; !strings.Contains(got, want) {
		t.Errorf("stderr = %q, want it to contain %q", got, want)
	}
}

// cron mails any output, and a run that loses its lock reports that separately.
func TestScheduledRunIsSilentAboutFailedRenewal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, muted := range []bool{false, true} {
			var stderr strings.Builder
			store := &app.Store{Store: failingRenewals{memstore.New()}}
			r := &job{mode: runMode{}, App: &app.App{Console: console.New(io.Discard, &stderr)}, o: &Options{}, name: "n", store: store}
			r.Muted = muted
			r.waiter = newWaiter(r)
			locks, err := redlatch.New(r.waiter.store, redlatch.Config{})
			if err != nil {
				t.Fatal(err)
			}
			held, err := locks.TryLock(t.Context(), "n", redlatch.Options{TTL: time.Minute})
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(30 * time.Second)
			r.reportRenewal(held)
			if got := stderr.String(); (got == "") != muted {
				t.Errorf("with muted = %v, stderr = %q", muted, got)
			}
			_ = locks.Close(t.Context())
		}
	})
}

// With --quiet, only warnings are printed.
func TestCandidateWarnsOncePerOutage(t *testing.T) {
	t.Parallel()
	refused := errors.New("connection refused")
	busy := &driver.Fault{Kind: driver.Unavailable, Err: context.DeadlineExceeded, Crowded: true}
	for _, tt := range []struct {
		name    string
		mode    mode
		results []error // of successive calls
		want    int
	}{
		{"one outage", electMode{}, []error{refused, refused, refused}, 1},
		{"two outages", electMode{}, []error{refused, refused, nil, refused}, 2},
		{"a busy store", electMode{}, []error{busy, busy, nil, busy}, 0},
		{"an outage of a busy store", electMode{}, []error{busy, refused, busy, refused}, 1},
		{"a job", runMode{}, []error{refused}, 0},
	} {
		var stderr bytes.Buffer
		r := &job{
			mode: tt.mode, App: &app.App{Console: console.New(io.Discard, &stderr)}, o: &Options{OnUnavailable: UnavailableWait},
			name: "n", store: &app.Store{Store: memstore.New()},
		}
		r.Quiet = true
		w := newWaiter(r)
		w.begin()
		for _, err := range tt.results {
			w.store.record(err)
			w.onStoreChange()
			w.report()
		}
		w.end()
		if got := strings.Count(stderr.String(), "\n"); got != tt.want {
			t.Errorf("%s: printed %q, want %d lines", tt.name, &stderr, tt.want)
		}
	}
}

// The Locker cancels a join that has outlasted a short wait.
func TestCanceledCallNeitherStartsNorEndsAnOutage(t *testing.T) {
	t.Parallel()
	for _, before := range []error{nil, errDown} {
		store := &monitor{Store: failingJoins{err: &driver.Fault{Err: context.Canceled}}}
		store.record(before)
		_, _ = store.Join(t.Context(), "x", lease.Claim{})
		if got := store.outage(); !errors.Is(got, before) {
			t.Errorf("outage = %v, want %v", got, before)
		}
	}
}
