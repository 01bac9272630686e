package runner

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/console"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/quorum"
)

// unrenewed is a store that grants locks and renews none.
type unrenewed struct{ driver.Store }

func (unrenewed) Renew(_ context.Context, refs []driver.Ref) []driver.Outcome {
	return slices.Repeat([]driver.Outcome{{Err: errors.New("connection refused")}}, len(refs))
}

// TestAnOutageEndsWithTheClaimThatHadIt: a leader that lost its lock in an outage is not told of that one when it leads again.
func TestAnOutageEndsWithTheClaimThatHadIt(t *testing.T) {
	t.Parallel()
	store := &monitor{Store: unrenewed{memstore.New()}, changed: make(chan struct{}, 1)}
	store.Renew(t.Context(), []driver.Ref{{Name: "x"}})
	if store.lastRenewalError() == nil {
		t.Error("a renewal that failed is not noted")
	}
	if _, err := store.Join(t.Context(), "x", lease.Claim{ID: "next", TTL: time.Minute}); err != nil {
		t.Fatal(err)
	}
	if err := store.lastRenewalError(); err != nil {
		t.Errorf("the next claim is told %q", err)
	}
}

// A server that comes back after an outage may have granted the lock before it is asked who has it.
func TestNoWaiterWaitsForItself(t *testing.T) {
	t.Parallel()
	var reply bytes.Buffer
	r := &job{App: &app.App{Console: console.New(io.Discard, &reply)}, o: &Options{Wait: time.Hour}, name: "n", store: &app.Store{Store: memstore.New()}}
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
	r.waiter.progress()
	if reply.Len() > 0 {
		t.Errorf("it says %q", &reply)
	}
	if err := held.Unlock(); err != nil {
		t.Fatal(err)
	}
	r.waiter.progress()
	if reply.Len() > 0 {
		t.Errorf("of a lock that is free it says %q", &reply)
	}
	childEnd, err := redlatch.New(r.store.Store, redlatch.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = childEnd.Close(t.Context()) }()
	if _, err := childEnd.TryLock(t.Context(), "n", redlatch.Options{}); err != nil {
		t.Fatal(err)
	}
	r.waiter.progress()
	if got, want := reply.String(), "waiting for n - held by "; !strings.Contains(got, want) {
		t.Errorf("stderr = %q, want it to contain %q", got, want)
	}
}

func TestQuorumWarmupIsReportedOnce(t *testing.T) {
	t.Parallel()
	var stderr strings.Builder
	w := &waiter{
		r:          &job{App: &app.App{Console: console.New(io.Discard, &stderr)}, o: &Options{}, store: &app.Store{}},
		nextReport: time.NewTimer(time.Hour),
		outage:     &quorum.WarmupError{Wait: time.Minute},
	}
	w.reportOutage()
	if stderr.Len() > 0 {
		t.Errorf("printed %q before the final error", stderr.String())
	}
	w.r.o.OnUnavailable = UnavailableWait
	w.reportOutage()
	if got, want := stderr.String(), "1m0s"; !strings.Contains(got, want) {
		t.Errorf("stderr = %q, want it to contain %q", got, want)
	}
}
