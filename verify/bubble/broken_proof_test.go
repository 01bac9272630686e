//go:build proof

package bubble

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/verify/client"
)

const defaultSeeds = 30

// The checks must detect deliberately broken stores.
func TestBrokenStoresAreDetected(t *testing.T) {
	client.Silence()
	for name, wrap := range map[string]func(driver.Store) driver.Store{
		"overstates the lease": func(s driver.Store) driver.Store { return shortLeaseStore{s} },
		"does not release":     func(s driver.Store) driver.Store { return noReleaseStore{s} },
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(30) {
				found := 0
				synctest.Test(t, func(t *testing.T) {
					sc := &scenario{t: t, seed: seed, quiet: true}
					sc.run(wrap)
					found = sc.faults
				})
				if found > 0 {
					return
				}
			}
			t.Error("30 runs did not detect the broken store")
		})
	}
}

// shortLeaseStore requests a shorter lease than the caller expects and only pretends to renew it.
type shortLeaseStore struct{ driver.Store }

func (sc shortLeaseStore) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	c.TTL /= 4
	return sc.Store.Join(ctx, name, c)
}

func (sc shortLeaseStore) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	outcomes := make([]driver.Outcome, len(refs))
	for i := range outcomes {
		outcomes[i].State = lease.Held
	}
	return outcomes
}

// noReleaseStore reports success without releasing.
type noReleaseStore struct{ driver.Store }

func (noReleaseStore) Leave(context.Context, string, string, uint64, lease.Seal) (lease.Standing, error) {
	return lease.Standing{State: lease.Held}, nil
}
