package elect_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/elect"
	"github.com/redlatch/redlatch/memstore"
)

func TestHungLeaderIsReplacedWithNoRenew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl, healthyFor = 10 * time.Second, time.Minute
		store, start := memstore.New(), time.Now()
		campaign := func(ctx context.Context, lead func(context.Context, *redlatch.Held) error) error {
			locks, err := redlatch.New(store, redlatch.Config{})
			if err != nil {
				return err
			}
			return elect.Run(ctx, locks, "x", elect.Options{Lock: redlatch.Options{TTL: ttl, NoRenew: true}}, lead)
		}
		hung, stop := context.WithCancel(t.Context())
		var work sync.WaitGroup
		defer work.Wait()
		defer stop()
		work.Go(func() {
			_ = campaign(hung, func(ctx context.Context, held *redlatch.Held) error {
				for time.Since(start) < healthyFor {
					time.Sleep(time.Second)
					if err := held.Renew(ctx, ttl); err != nil {
						t.Error(err)
					}
				}
				<-hung.Done()
				return nil
			})
		})
		synctest.Wait()
		err := campaign(t.Context(), func(context.Context, *redlatch.Held) error { return nil })
		if took := time.Since(start); err != nil || took < healthyFor || took > healthyFor+2*ttl {
			t.Errorf("the next term ended after %v with %v, want one TTL after %v", took, err, healthyFor)
		}
	})
}
