package diagnose

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

// A failingStore fails every join with err, after a delay or at the join's deadline.
type failingStore struct {
	driver.Store

	delay time.Duration
	err   error
}

func (s failingStore) Join(ctx context.Context, _ string, _ lease.Claim) (lease.Standing, error) {
	select {
	case <-time.After(s.delay):
	case <-ctx.Done():
	}
	return lease.Standing{}, s.err
}

func TestOnlyAnOutageAdvisesCheckingTheServer(t *testing.T) {
	busy := &driver.Fault{Err: context.DeadlineExceeded, Crowded: true}
	for title, tt := range map[string]struct {
		store  failingStore
		wait   time.Duration
		outage bool
	}{
		"a busy store":             {failingStore{memstore.New(), time.Hour, busy}, 100 * time.Millisecond, false},
		"a wait that ends first":   {failingStore{memstore.New(), time.Hour, context.DeadlineExceeded}, 100 * time.Millisecond, false},
		"a closed connection":      {failingStore{memstore.New(), 0, io.EOF}, 100 * time.Millisecond, true},
		"silence for a whole call": {failingStore{memstore.New(), time.Hour, context.DeadlineExceeded}, time.Minute, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			locks, err := redlatch.New(tt.store, redlatch.Config{})
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = locks.Close(t.Context()) }()
			_, err = locks.Lock(t.Context(), "x", redlatch.Options{MaxWait: tt.wait})
			if !errors.Is(err, redlatch.ErrUnavailable) {
				t.Fatalf("%s: got %v", title, err)
			}
			f := Explain(err)
			RefineHint(f, storeurl.URL{Kind: storeurl.Postgres})
			text := f.Message + "\n" + f.Hint
			if strings.Contains(text, "server is running") != tt.outage || strings.Contains(text, "overloaded") == tt.outage {
				t.Errorf("%s: %s", title, text)
			}
		})
	}
}
