//go:build unix

package redisstore

import (
	"testing"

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
