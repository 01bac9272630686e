package etcdstore

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

func TestCrowdOnOneNameDelaysNoOtherName(t *testing.T) {
	t.Parallel()
	const crowd = 300 // more than the turns
	addrs := startEtcd(t).Addrs()
	for _, mode := range []lease.Mode{lease.Exclusive, lease.Shared} {
		s := hookedStore(t, addrs, func(ctx context.Context, req, _ any, send func() error) error {
			if strings.Contains(fmt.Sprint(req), "crowded") {
				<-ctx.Done()
			}
			return send()
		})
		ctx, giveUp := context.WithCancel(t.Context())
		var calls sync.WaitGroup
		t.Cleanup(calls.Wait)
		for range crowd {
			calls.Go(func() {
				_, _ = s.Join(ctx, "crowded", lease.Claim{ID: lease.NewID(), TTL: long, Mode: mode, NoWait: true})
			})
		}
		servertest.Eventually(t, servertest.Patience, "the crowd to queue", func() bool { return s.joins.Pending() == crowd-1 })
		join(t, s, fmt.Sprint("free/", mode), claim(long), lease.Held)
		giveUp()
	}
}
