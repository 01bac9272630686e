//go:build proof

package engine

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/batch"
)

// The manual states this limit for MySQL, with a pool of four and a round trip of up to 100 ms and 1% of
// the TTL. Each tick of the renewal timer has its own group, so a slower network saturates the pool.
func TestDocumentedNumberOfNamesIsKept(t *testing.T) {
	for _, c := range []struct{ ttl, roundTrip time.Duration }{
		{2 * time.Second, 20 * time.Millisecond},
		{5 * time.Second, 20 * time.Millisecond},
		{5 * time.Second, 50 * time.Millisecond},
		{10 * time.Second, 100 * time.Millisecond},
		{30 * time.Second, 100 * time.Millisecond},
	} {
		t.Run(fmt.Sprint(c.ttl, "/", c.roundTrip), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGrouped()
				locks, err := redlatch.New(g.withPool(t, 4, c.roundTrip), redlatch.Config{})
				must(t, err)
				defer func() { must(t, locks.Close(t.Context())) }()
				holds := make([]*redlatch.Held, 5*c.ttl/c.roundTrip)
				must(t, batch.Parallel(len(holds), func(i int) (err error) {
					holds[i], err = locks.Lock(t.Context(), memberName(i), redlatch.Options{TTL: c.ttl})
					return err
				}))
				before := g.shared.Load() + g.separate.Load()
				time.Sleep(3 * c.ttl)
				t.Logf("%d names took %d calls in three leases", len(holds), g.shared.Load()+g.separate.Load()-before)
				for _, h := range holds {
					must(t, context.Cause(h.Context()))
				}
			})
		})
	}
}
