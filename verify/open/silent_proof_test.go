//go:build unix && proof

package open

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// staleLeaseAge is an age at which etcdstore renews an idle lease before it reuses it. It must exceed
// that package's maxReuseAge. Only the passage of time ages a lease, so there is no event to wait for.
const staleLeaseAge = time.Second

// A caller that retries for 10 s has two calls, and then takes the silence for an outage.
func TestRetryAfterSilenceUsesANewConnection(t *testing.T) {
	const sentinelTimeout = time.Second // as for a URL
	eachStoreBehindNAT(t, sentinelTimeout, func(t *testing.T, store driver.Store, n *nat) {
		ctx := t.Context()
		locks, err := redlatch.New(store, redlatch.Config{})
		check(t, err)
		defer func() { _ = locks.Close(ctx) }()
		var names atomic.Int64
		lock := func(attempts int) error {
			options := redlatch.Options{TTL: 4 * lease.CallTimeout, MaxAttempts: attempts, RetryFor: servertest.Patience}
			return locks.Do(ctx, fmt.Sprint("job/", names.Add(1)), options, func(context.Context, *redlatch.Held) error { return nil })
		}
		var calls sync.WaitGroup
		for range 8 { // fills the pools, and makes Redis batch its calls
			calls.Go(func() {
				for range 10 {
					if err := lock(0); err != nil {
						t.Error(err)
					}
					_, _ = locks.Inspect(ctx, "job")
				}
			})
		}
		calls.Wait()
		n.forget((*servertest.Link).DropSilently)
		check(t, lock(2))
		if store.Features().LeasesRestart {
			time.Sleep(staleLeaseAge) // makes the next acquisition begin on a keep-alive stream
			n.forget((*servertest.Link).DropSilently)
			check(t, lock(2))
		}
	})
}

// Behind a load balancer, a client's first connection can reach a member that hangs.
func TestEtcdAbandonsAConnectionThatDoesNotOpen(t *testing.T) {
	t.Parallel()
	healthy := servertest.Etcd(t, servertest.EtcdConfig{Members: 1}).Addrs()[0]
	hung := servertest.NewLink(t, healthy, 0)
	hung.Block()
	balancer := servertest.NewLink(t, hung.Addr(), 0)
	store := openURL(t, "etcd://"+balancer.Addr())
	defer store.Close()
	locks, err := redlatch.New(store, redlatch.Config{})
	check(t, err)
	defer func() { _ = locks.Close(t.Context()) }()
	result := make(chan error, 1)
	go func() {
		options := redlatch.Options{RetryFor: 2 * lease.CallTimeout} // the command's default
		result <- locks.Do(t.Context(), "job", options, func(context.Context, *redlatch.Held) error { return nil })
	}()
	servertest.Eventually(t, servertest.Patience, "the first connection", hung.Used)
	balancer.Switch(healthy)
	check(t, <-result)
}
