//go:build unix

package redisstore

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// Hazard: A client's wall clock changes the lease.
// Safeguard: TTLs are sent as durations.
func TestLeaseDoesNotDependOnTheClientsClock(t *testing.T) {
	t.Parallel()
	eachMode(t, func(t *testing.T, server *servertest.RedisServer, s *Store) {
		pass(t, server, 24*time.Hour)
		for _, ttl := range []time.Duration{time.Minute, time.Minute + time.Millisecond, time.Minute + 999*time.Millisecond} {
			name := ownName()
			join(t, s, name, claim(ttl), lease.Held)
			if stored := mustDo(t, server, "PTTL", "lock:"+name); stored != ttl.Milliseconds() {
				t.Errorf("a TTL of %v is stored as %v ms", ttl, stored)
			}
		}
	})
}

// Hazard: The server's clock steps back.
// Safeguard: Holders do not overlap, but an existing lock expires late. An operator can end it
// with break --now.
func TestServerClockStepMovesTheExpiry(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := newStore(t, server.Addr(), Options{})
	held := acquire(t, s, "n")
	pass(t, server, -time.Hour)
	eventually(t, "the extended lease to be reported", func() bool {
		return join(t, s, "n", unwilling(claim(long)), lease.Busy).Left.Round(time.Second) == time.Hour+long
	})
	pass(t, server, 2*time.Hour)
	mustRenew(t, s, held, lease.Gone)
}
