package elect_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/elect"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

// warnings counts the log lines that name the election "scheduler" and an error.
type warnings struct{ atomic.Int64 }

func (w *warnings) Write(line []byte) (int, error) {
	if text := string(line); strings.Contains(text, "level=WARN") && strings.Contains(text, "election=scheduler error=") {
		w.Add(1)
	}
	return len(line), nil
}

// countWarnings replaces the default logger, so its test must not be parallel.
func countWarnings(t *testing.T) *warnings {
	logger, output, flags := slog.Default(), log.Writer(), log.Flags()
	t.Cleanup(func() {
		slog.SetDefault(logger)
		log.SetOutput(output)
		log.SetFlags(flags)
	})
	w := new(warnings)
	slog.SetDefault(slog.New(slog.NewTextHandler(w, nil)))
	return w
}

// A failure returns the error of a call to a faultyStore.
type failure func(context.Context) error

func refuse(context.Context) error { return errors.New("connection refused") }

func hang(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func stayBusy(ctx context.Context) error {
	<-ctx.Done()
	return &driver.Fault{Kind: driver.Unavailable, Err: ctx.Err(), Crowded: true}
}

func reportFullQueue(context.Context) error { return lease.ErrQueueFull }

// A retryPolicy has the settings that decide how long a campaign retries a failed call.
type retryPolicy struct {
	onUnavailable redlatch.OnUnavailable
	retryFor      time.Duration
}

var retryPolicies = []retryPolicy{
	{redlatch.Fail, 0},
	{redlatch.Fail, time.Second},
	{redlatch.Fail, 24 * time.Hour},
	{redlatch.Wait, 0},
	{redlatch.Wait, time.Second},
	{redlatch.Wait, 24 * time.Hour},
}

func TestEachSeriesOfFailuresIsLoggedOnce(t *testing.T) {
	tests := []struct {
		name              string
		fail              failure
		warningsPerSeries int64
	}{
		{"refused", refuse, 1},
		{"hung", hang, 1},
		{"busy", stayBusy, 0},
		{"full queue", reportFullQueue, 0},
	}
	for _, tt := range tests {
		for _, policy := range retryPolicies {
			t.Run(fmt.Sprint(tt.name, "/", policy.onUnavailable, "/", policy.retryFor), func(t *testing.T) {
				checkWarningsPerSeries(t, policy, tt.fail, tt.warningsPerSeries)
			})
		}
	}
}

// checkWarningsPerSeries lets a standby's store fail and recover three times.
func checkWarningsPerSeries(t *testing.T, policy retryPolicy, fail failure, warningsPerSeries int64) {
	logged := countWarnings(t)
	synctest.Test(t, func(t *testing.T) {
		setFailing := startStandby(t, redlatch.Config{OnUnavailable: policy.onUnavailable}, policy.retryFor, fail)
		for series := int64(1); series <= 3; series++ {
			setFailing(true)
			time.Sleep(10 * time.Minute)
			afterFailures := logged.Load()

			setFailing(false)
			time.Sleep(10 * time.Minute)
			afterRecovery := logged.Load()

			if want := series * warningsPerSeries; afterFailures != want || afterRecovery != want {
				t.Fatalf("series %d: %d warnings after the failures and %d after the recovery, want %d", series, afterFailures, afterRecovery, want)
			}
		}
	})
}

// startStandby starts a campaign behind a leader. Its store fails until setFailing is called.
func startStandby(t *testing.T, config redlatch.Config, retryFor time.Duration, fail failure) (setFailing func(bool)) {
	shared := memstore.New()
	leader := newLocker(t, shared, "leader")
	if _, err := leader.Lock(t.Context(), "scheduler", redlatch.Options{}); err != nil {
		t.Fatal(err)
	}
	store := &faultyStore{Store: shared, fail: fail}
	store.failing.Store(true)
	standby, err := redlatch.New(store, config)
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() {
		options := elect.Options{Lock: redlatch.Options{RetryFor: retryFor}}
		ended <- elect.Run(t.Context(), standby, "scheduler", options, func(context.Context, *redlatch.Held) error { return nil })
	}()
	t.Cleanup(func() {
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("Run = %v, want the cancellation", err)
		}
		_ = standby.Close(context.Background())
		_ = leader.Close(context.Background())
	})
	return store.failing.Store
}

// A faultyStore returns the result of fail for each join, poll and renewal while failing is set.
type faultyStore struct {
	driver.Store

	fail    failure
	failing atomic.Bool
}

func (s *faultyStore) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	if s.failing.Load() {
		return lease.Standing{}, s.fail(ctx)
	}
	return s.Store.Join(ctx, name, c)
}

func (s *faultyStore) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	if s.failing.Load() {
		return slices.Repeat([]driver.Outcome{{Err: s.fail(ctx)}}, len(refs))
	}
	return s.Store.Renew(ctx, refs)
}

func (s *faultyStore) Wait(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	for {
		poll, cancel := context.WithTimeout(ctx, lease.CallTimeout)
		if s.failing.Load() {
			defer cancel()
			return lease.Standing{}, s.fail(poll)
		}
		st, err := s.Store.Wait(poll, name, id, rev)
		cancel()
		if err == nil || ctx.Err() != nil {
			return st, err
		}
	}
}

func TestStandbyKeepsItsClaimInAnOutage(t *testing.T) {
	t.Run("RetryFor", func(t *testing.T) {
		checkStandbyKeepsItsClaim(t, retryPolicy{onUnavailable: redlatch.Fail, retryFor: time.Hour})
	})
	t.Run("OnUnavailable", func(t *testing.T) { checkStandbyKeepsItsClaim(t, retryPolicy{onUnavailable: redlatch.Wait}) })
}

func checkStandbyKeepsItsClaim(t *testing.T, policy retryPolicy) {
	countWarnings(t)
	synctest.Test(t, func(t *testing.T) {
		var refused atomic.Int64
		config := redlatch.Config{
			OnUnavailable: policy.onUnavailable,
			Observer:      redlatch.Observer{Refused: func(redlatch.Event) { refused.Add(1) }},
		}
		setFailing := startStandby(t, config, policy.retryFor, refuse)
		for _, failing := range []bool{false, true, false} {
			setFailing(failing)
			time.Sleep(10 * time.Minute)
		}
		if n := refused.Load(); n != 0 {
			t.Errorf("the standby left the queue %d times", n)
		}
	})
}

// The leader acquires a free lock with one call, and its term is short.
func TestTermEndsASeriesOfFailures(t *testing.T) {
	logged := countWarnings(t)
	synctest.Test(t, func(t *testing.T) {
		store := &faultyStore{Store: memstore.New(), fail: refuse}
		locks := newLocker(t, store, "leader")
		for series := range int64(3) {
			store.failing.Store(true)
			time.AfterFunc(time.Minute, func() { store.failing.Store(false) })
			err := elect.Run(t.Context(), locks, "scheduler", elect.Options{}, func(context.Context, *redlatch.Held) error { return nil })
			if err != nil || logged.Load() != series+1 {
				t.Fatalf("series %d: Run = %v after %d warnings", series+1, err, logged.Load())
			}
		}
	})
}

// A slowStore responds to a join when the lease that it grants has expired.
type slowStore struct{ driver.Store }

func (s slowStore) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	defer time.Sleep(c.TTL)
	return s.Store.Join(ctx, name, c)
}

func TestGrantsThatArriveTooLateAreLogged(t *testing.T) {
	logged := countWarnings(t)
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		locks := newLocker(t, slowStore{memstore.New()}, "candidate")
		options := elect.Options{Lock: redlatch.Options{TTL: time.Second}}
		err := elect.Run(ctx, locks, "scheduler", options, func(context.Context, *redlatch.Held) error { return nil })
		if !errors.Is(err, context.DeadlineExceeded) || logged.Load() != 1 {
			t.Errorf("Run = %v after %d warnings, want a timeout and one", err, logged.Load())
		}
	})
}

func TestPlainLockLogsNoFailure(t *testing.T) {
	logged := countWarnings(t)
	store := &faultyStore{Store: memstore.New(), fail: refuse}
	store.failing.Store(true)
	_, err := newLocker(t, store, "worker").Lock(t.Context(), "scheduler", redlatch.Options{})
	if !errors.Is(err, redlatch.ErrUnavailable) || logged.Load() != 0 {
		t.Errorf("Lock = %v after %d warnings, want ErrUnavailable and none", err, logged.Load())
	}
}

func TestClosedClientEndsTheElectionAfterItsTerm(t *testing.T) {
	logged := countWarnings(t)
	synctest.Test(t, func(t *testing.T) {
		store := &faultyStore{Store: memstore.New(), fail: func(context.Context) error {
			return &driver.Fault{Kind: driver.Unavailable, Err: errors.New("the client is closed"), Closed: true}
		}}
		locks := newLocker(t, store, "leader")
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		err := elect.Run(ctx, locks, "scheduler", elect.Options{}, func(ctx context.Context, _ *redlatch.Held) error {
			store.failing.Store(true)
			<-ctx.Done()
			return nil
		})
		if !errors.Is(err, redlatch.ErrUnavailable) || logged.Load() != 0 {
			t.Errorf("Run = %v after %d warnings, want ErrUnavailable and none", err, logged.Load())
		}
	})
}
