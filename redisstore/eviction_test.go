//go:build unix

package redisstore

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

func TestKeptLockDoesNotQueryEviction(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	s := newStore(t, server.Addr(), Options{Poll: true}) // a subscription would send INFO too
	mustDo(t, server, "CONFIG", "RESETSTAT")

	kept := acquire(t, s, "kept")
	mustRenew(t, s, kept, lease.Held)
	leave(t, s, "kept", kept.Token.ID)
	leave(t, s, "kept", lease.NewID()) // a claim that never held the lock
	if calls := server.CommandStats()["info"]; calls != 0 {
		t.Errorf("INFO was called %d times without a loss", calls)
	}
}

// The holder of a lost lock keeps working until the renewal returns.
func TestRenewalReportsALossAlthoughInfoHangs(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	s := newStore(t, server.Addr(), Options{Poll: true})
	ref := acquire(t, s, "lost")
	ref.TTL = time.Hour
	mustDo(t, server, "DEL", "lock:lost")
	s.client.AddHook(testHook{around: func(ctx context.Context, cmds []redis.Cmder, send func() error) error {
		if cmds[0].Name() != "info" {
			return send()
		}
		if deadline, _ := ctx.Deadline(); time.Until(deadline) > 100*time.Millisecond {
			t.Errorf("INFO may delay the report by %v", time.Until(deadline))
		}
		<-ctx.Done()
		return ctx.Err()
	}})
	mustRenew(t, s, ref, lease.Gone)
}
