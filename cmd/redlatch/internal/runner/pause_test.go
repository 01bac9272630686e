package runner

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/console"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

// recordOutage is a store that cannot be read for a while.
type recordOutage struct {
	driver.Store

	until    time.Time
	renewals bool // renewals fail too
	partial  bool // only the records are affected
}

var errDown = errors.New("down")

func (s recordOutage) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	if (jobstate.IsRecord(name) || !s.partial) && time.Now().Before(s.until) {
		return lease.Queue{}, errDown
	}
	return s.Store.Inspect(ctx, name)
}

func (s recordOutage) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	if s.renewals && time.Now().Before(s.until) {
		return slices.Repeat([]driver.Outcome{{Err: errDown}}, len(refs))
	}
	return s.Store.Renew(ctx, refs)
}

func TestPauseCheckDuringOutage(t *testing.T) {
	for name, c := range map[string]struct {
		action              UnavailableAction
		outage, wait        time.Duration
		renewals, interrupt bool
		partial, paused     bool
		kind                exit.Kind // empty if the command may start
		within              time.Duration
	}{
		"a brief outage is retried": {outage: 3 * time.Second, within: 4 * time.Second},
		"fail":                      {outage: time.Hour, kind: "unavailable", within: 11 * time.Second},
		"run keeps the lock":        {action: UnavailableRun, outage: time.Hour, within: 11 * time.Second},
		"wait":                      {action: UnavailableWait, outage: time.Minute, within: 61 * time.Second},
		"wait acquires a new lease": {action: UnavailableWait, outage: time.Minute, renewals: true, within: 61 * time.Second},
		"wait ends with -w":         {action: UnavailableWait, outage: time.Hour, wait: time.Minute, renewals: true, kind: "unavailable", within: 61 * time.Second},
		"a signal ends the wait":    {action: UnavailableWait, outage: time.Hour, interrupt: true, kind: "interrupted", within: 2 * time.Second},

		"another shard is down":              {outage: time.Hour, partial: true, within: 6 * time.Second},
		"wait with another shard down":       {action: UnavailableWait, outage: time.Hour, partial: true, within: 6 * time.Second},
		"a pause survives a shard's outage":  {outage: 3 * time.Second, partial: true, paused: true, kind: exit.KindPaused, within: 4 * time.Second},
		"a pause survives a complete outage": {outage: 8 * time.Second, paused: true, kind: exit.KindPaused, within: 9 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o, began := NewOptions(), time.Now()
				o.OnUnavailable, o.Wait, o.holdAtLeast = c.action, c.wait, time.Hour
				store := memstore.New()
				r := jobOn(t, recordOutage{store, began.Add(c.outage), c.renewals, c.partial}, &o)
				if c.paused {
					if _, err := jobstate.New(store, "").Pause(t.Context(), r.name, time.Hour, "", ""); err != nil {
						t.Fatal(err)
					}
				}
				if c.interrupt {
					time.AfterFunc(time.Second, func() { r.signals <- os.Interrupt })
				}
				held, err := r.acquireUnlessPaused()
				if took := time.Since(began); took > c.within {
					t.Errorf("took %v, want at most %v", took, c.within)
				}
				if c.kind == "" {
					if err != nil || !held.Valid() {
						t.Errorf("error = %v, want a valid hold", err)
					}
					return
				}
				if err == nil || diagnose.Explain(err).Kind != c.kind {
					t.Errorf("error = %v, want kind %s", err, c.kind)
				}
				if q, err := store.Inspect(t.Context(), r.name); err != nil || inventory.State(&q) != inventory.Free {
					t.Errorf("the lock is %s (%v), want it free", inventory.State(&q), err)
				}
			})
		})
	}
}

// The store responds again, so the job must not take the loss for an outage and run without the lock.
func TestLockThatVanishesDuringPauseCheck(t *testing.T) {
	for _, action := range []UnavailableAction{UnavailableFail, UnavailableRun, UnavailableWait} {
		synctest.Test(t, func(t *testing.T) {
			o, store := NewOptions(), memstore.New()
			o.OnUnavailable = action
			r := jobOn(t, recordOutage{Store: store, until: time.Now().Add(3 * time.Second)}, &o)
			time.AfterFunc(time.Second, func() {
				q, _ := store.Inspect(t.Context(), r.name)
				if _, err := store.Leave(t.Context(), r.name, q.Holders()[0].ID, 0, lease.Seal{}); err != nil {
					t.Error(err)
				}
			})
			held, err := r.acquireUnlessPaused()
			if action == UnavailableWait {
				if err != nil || held.Renew(t.Context(), 0) != nil {
					t.Errorf("error = %v, want a new hold", err)
				}
			} else if err == nil || diagnose.Explain(err).Kind != exit.KindLost {
				t.Errorf("with %v, error = %v, want a loss", action, err)
			}
		})
	}
}

// stalledLeases is like etcd while its leader stalls, and cannot tell how long a lease has left. A
// record needs that time. For a lock, the store returns an estimate at the deadline.
type stalledLeases struct{ driver.Store }

func (s stalledLeases) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	q, err := s.Store.Inspect(ctx, name)
	<-ctx.Done()
	if jobstate.IsRecord(name) {
		return lease.Queue{}, ctx.Err()
	}
	return q, err
}

func TestStalledStoreDoesNotSkipPauseCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := NewOptions()
		_, err := jobOn(t, stalledLeases{memstore.New()}, &o).acquireUnlessPaused()
		if err == nil || diagnose.Explain(err).Kind != "unavailable" {
			t.Errorf("error = %v, want an unavailable store", err)
		}
	})
}

func TestJobRunsWithoutPauseCheckOnlyAfterPartialOutageOrFallback(t *testing.T) {
	for name, c := range map[string]struct {
		outage checkOutage
		want   checkDecision
	}{
		"retries remain":                  {outage: checkOutage{mayRetry: true}, want: checkIsRetried},
		"retries precede a fallback":      {outage: checkOutage{mayRetry: true, fallsBack: true}, want: checkIsRetried},
		"no retries remain":               {outage: checkOutage{}, want: checkFails},
		"a fallback follows the retries":  {outage: checkOutage{fallsBack: true}, want: checkFallsBack},
		"a rejection permits no fallback": {outage: checkOutage{fallsBack: true, rejected: true}, want: checkFails},

		"a new partial outage outlasts the retries": {outage: checkOutage{partial: true}, want: checkIsRetried},
		"a brief partial outage has no fallback":    {outage: checkOutage{partial: true, partialFor: partialOutageWait - 1, fallsBack: true}, want: checkIsRetried},
		"a long partial outage":                     {outage: checkOutage{partial: true, partialFor: partialOutageWait}, want: checkIsSkipped},
		"a long partial outage ends the retries":    {outage: checkOutage{partial: true, partialFor: partialOutageWait, mayRetry: true}, want: checkIsSkipped},
	} {
		if got := decideCheck(c.outage); got != c.want {
			t.Errorf("%s: decision %d, want %d", name, got, c.want)
		}
	}
}

// jobOn returns a job that is ready to acquire its lock in store.
func jobOn(t *testing.T, store driver.Store, o *Options) *job {
	t.Helper()
	r := &job{
		mode: runMode{},
		App:  &app.App{Console: console.New(io.Discard, io.Discard)}, o: o, name: "x",
		store: &app.Store{Store: store}, records: jobstate.New(store, ""), signals: make(chan os.Signal, 1),
	}
	r.waiter = newWaiter(r)
	var err error
	if r.locks, err = redlatch.New(r.waiter.store, redlatch.Config{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(r.locks.Close(context.Background()), store.Close()); err != nil {
			t.Error(err)
		}
	})
	return r
}
