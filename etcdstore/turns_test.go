package etcdstore

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// The whole crowd in the client would flood etcd, and its claims would be sent just before their deadlines.
func TestCrowdOnOneNameIsLimitedAndDelaysNoOtherName(t *testing.T) {
	t.Parallel()
	const (
		turns = 5 * txnClaims
		crowd = 600 // more than the turns of both queues
	)
	addrs := startEtcd(t).Addrs()
	for _, mode := range []lease.Mode{lease.Exclusive, lease.Shared} {
		var sent atomic.Bool
		s := hookedStore(t, addrs, func(ctx context.Context, req, _ any, send func() error) error {
			if strings.Contains(fmt.Sprint(req), "crowded") {
				sent.Store(true)
				<-ctx.Done()
			}
			return send()
		})
		ctx, giveUp := context.WithCancel(t.Context())
		var calls sync.WaitGroup
		t.Cleanup(calls.Wait)
		try := func() {
			_, _ = s.Join(ctx, "crowded", lease.Claim{ID: lease.NewID(), TTL: long, Mode: mode, NoWait: true})
		}
		calls.Go(try)
		servertest.Eventually(t, servertest.Patience, "the first claim to be sent", sent.Load)
		for range crowd {
			calls.Go(try)
		}
		servertest.Eventually(t, servertest.Patience, "the crowd to queue", func() bool { return s.joins.Pending() >= turns })
		join(t, s, fmt.Sprint("free/", mode), claim(long), lease.Held)
		if got := s.joins.Pending(); got != turns {
			t.Errorf("%d %v claims wait for a batch, want %d", got, mode, turns)
		}
		giveUp()
	}
}
