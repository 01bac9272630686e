package redlatch_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/memstore"
)

// editedRenewals is a store whose renewal responses pass through edit.
type editedRenewals struct {
	driver.Store

	edit func(*driver.Outcome)
}

func (s editedRenewals) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	outcomes := s.Store.Renew(ctx, refs)
	for i := range outcomes {
		s.edit(&outcomes[i])
	}
	return outcomes
}

func TestRule1TrustIsLimitedToWhatTheRenewalProves(t *testing.T) {
	const ttl, less = 30 * time.Second, 4 * time.Second
	for name, tt := range map[string]struct {
		edit func(*driver.Outcome)
		want time.Duration
	}{
		"backdated":     {func(o *driver.Outcome) { o.Asked = o.Asked.Add(-less) }, trustOf(ttl) - less},
		"postdated":     {func(o *driver.Outcome) { o.Asked = o.Asked.Add(less) }, trustOf(ttl)},
		"undated":       {func(o *driver.Outcome) { o.Asked, o.Lease = 0, 0 }, trustOf(ttl)},
		"shorter lease": {func(o *driver.Outcome) { o.Lease -= less }, trustOf(ttl - less)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := locker(t, editedRenewals{memstore.New(), tt.edit}, redlatch.Config{KeepOnClose: true})
				held := mustLock(t, l, "x", redlatch.Options{TTL: ttl})
				time.Sleep(2 * less)
				if err := held.Renew(t.Context(), 0); err != nil {
					t.Fatal(err)
				}
				if got := time.Until(held.Until()); got != tt.want {
					t.Errorf("trusted for %v after Renew, want %v", got, tt.want)
				}
				resumed := must(l.Resume(t.Context(), "x", held.Token(), redlatch.Options{TTL: ttl}))
				if got := time.Until(resumed.Until()); got != tt.want {
					t.Errorf("trusted for %v after Resume, want %v", got, tt.want)
				}
			})
		})
	}
}

// The next renewal is already due when such a response arrives. It must not be sent in a busy loop.
func TestRule1RenewalsThatProveNothingNewEndTheHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		m := &faultyStore{Store: editedRenewals{memstore.New(), func(o *driver.Outcome) { o.Asked = o.Asked.Add(-time.Since(start)) }}}
		held := mustLock(t, locker(t, m, redlatch.Config{}), "x", redlatch.Options{TTL: ttl})
		awaitLoss(t, held)
		if got := time.Since(start); got != trustOf(ttl) || m.renews.Load() > 20 {
			t.Errorf("lost after %v and %d renewals, want %v and at most 20", got, m.renews.Load(), trustOf(ttl))
		}
	})
}
