package once_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/hookstore"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/once"
)

// crowdedFor returns a Locker whose store is too busy to respond to a join for d.
func crowdedFor(t *testing.T, d time.Duration) *redlatch.Locker {
	end := time.Now().Add(d)
	store := hookstore.New(memstore.New(), func(ctx context.Context, c hookstore.Call) error {
		if c.Method != "Join" || !time.Now().Before(end) {
			return c.Send()
		}
		<-ctx.Done()
		return &driver.Fault{Err: ctx.Err(), Crowded: true}
	})
	locks, err := redlatch.New(store, redlatch.Config{})
	must(t, err, nil)
	t.Cleanup(func() { _ = locks.Close(context.Background()) })
	return locks
}

func TestWaitOutlastsACrowdedStore(t *testing.T) {
	const crowded = 5 * time.Minute
	for name, c := range map[string]struct {
		wait    bool
		maxWait time.Duration
		want    error
	}{
		"no wait":    {want: redlatch.ErrUnavailable},
		"short wait": {wait: true, maxWait: crowded / 2, want: redlatch.ErrUnavailable},
		"long wait":  {wait: true, maxWait: 2 * crowded},
		"no limit":   {wait: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				run := once.Run{
					Locker: crowdedFor(t, crowded), Key: "report", Window: once.Every(time.Hour), Asked: time.Now(),
					Options: once.Options{Wait: c.wait}, MaxWait: c.maxWait,
				}
				_, err := run.Take(t.Context())
				must(t, err, c.want)
			})
		})
	}
}

func TestFirstAttemptCountsAgainstMaxWait(t *testing.T) {
	for name, maxWait := range map[string]time.Duration{
		"time is used up": time.Second,
		"time is left":    2 * lease.BusyTimeout,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				run := once.Run{
					Locker: crowdedFor(t, 4*lease.BusyTimeout), Key: "report", Window: once.Every(time.Hour), Asked: began,
					Options: once.Options{Wait: true}, MaxWait: maxWait,
				}
				_, err := run.Take(t.Context())
				must(t, err, redlatch.ErrUnavailable)
				if took := time.Since(began).Round(time.Second); took != maxWait {
					t.Errorf("Take took %v, want %v", took, maxWait)
				}
			})
		})
	}
}
