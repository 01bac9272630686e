//go:build unix

package redisstore

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

func TestARenewalNeverShortensAndNeverRevives(t *testing.T) {
	t.Parallel()
	eachMode(t, func(t *testing.T, server *servertest.RedisServer, s *Store) {
		c := claim(long)
		c.Fence = uint64(clock(t, server)) + 1 // the floor does not cover a proposed ticket
		st := join(t, s, "n", c, lease.Held)
		ref := driver.Ref{Name: "n", Token: lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}, TTL: time.Second}
		if out := s.Renew(t.Context(), []driver.Ref{ref}); out[0].Lease != c.TTL {
			t.Errorf("shortened: %+v", out[0])
		}
		short := c
		short.TTL = time.Second
		if st := join(t, s, "n", short, lease.Held); st.Lease != c.TTL {
			t.Errorf("shortened by a join: %+v", st)
		}
		// The auxiliary keys outlive the lock by an hour and are extended with it.
		outlives := func(lock time.Duration) {
			t.Helper()
			if ms := mustDo(t, server, "PTTL", s.keys.keys("n", "")[protocol.LastKey]).(int64); ms < (time.Hour + lock).Milliseconds() {
				t.Errorf("the lock lives for %v, its highest ticket for %d ms", lock, ms)
			}
		}
		outlives(c.TTL)
		longer := ref
		longer.TTL = 2 * long
		s.Renew(t.Context(), []driver.Ref{longer})
		outlives(longer.TTL)
		stale := ref
		stale.Token.Ticket--
		if out := s.Renew(t.Context(), []driver.Ref{stale}); out[0].State != lease.Gone {
			t.Errorf("another ticket: %+v", out[0])
		}
		mustDo(t, server, "DEL", "lock:n")
		if out := s.Renew(t.Context(), []driver.Ref{ref}); out[0].State != lease.Gone {
			t.Errorf("revived: %+v", out[0])
		}
		if v := mustDo(t, server, "GET", "lock:n"); v != nil {
			t.Errorf("revived: %v", v)
		}
	})
}

// A converted redis-py lock without a timeout has no expiry.
func TestNoExpiryIsTheLongestLease(t *testing.T) {
	t.Parallel()
	eachMode(t, func(t *testing.T, server *servertest.RedisServer, s *Store) {
		c := claim(time.Minute)
		token := lease.Token{ID: c.ID, Ticket: join(t, withoutIndex(s), "n", c, lease.Held).Ticket, Owner: c.Owner}
		renew := func(ttl time.Duration) (lease.Standing, error) {
			out := s.Renew(t.Context(), []driver.Ref{{Name: "n", Token: token, TTL: ttl}})[0]
			return out.Standing, out.Err
		}
		calls := map[string]func() (lease.Standing, error){
			"a renewal":       func() (lease.Standing, error) { return renew(c.TTL) },
			"a probe":         func() (lease.Standing, error) { return renew(s.Features().MinTTL) },
			"a repeated join": func() (lease.Standing, error) { return s.Join(t.Context(), "n", c) },
		}
		changes := func() string { return server.Info("persistence")["rdb_changes_since_last_save"] }
		for _, maxMemory := range []string{"0", "1"} {
			mustDo(t, server, "CONFIG", "SET", "maxmemory", maxMemory)
			mustSucceed := maxMemory == "0" || !s.plain // a full server rejects all transactions
			for name, call := range calls {
				mustDo(t, server, "PERSIST", "lock:n")
				before := changes()
				st, err := call()
				confirmed := err == nil && st.State == lease.Held && st.Lease > 0 && changes() != before
				if mustSucceed && !confirmed {
					t.Errorf("maxmemory %s: %s did not confirm the hold with a write: %+v, %v", maxMemory, name, st, err)
				}
				left, value := mustDo(t, server, "PTTL", "lock:n"), mustDo(t, server, "GET", "lock:n")
				if left != int64(-1) || value != token.String() {
					t.Errorf("maxmemory %s: after %s, the key has the PTTL %v and the value %q", maxMemory, name, left, value)
				}
			}
		}
		mustDo(t, server, "CONFIG", "SET", "maxmemory", "0")
		leave(t, s, "n", c.ID)
	})
}

// Redis does not undo the first writes of a script that fails.
func TestDeniedRenewalDoesNotEndALockWithoutExpiry(t *testing.T) {
	t.Parallel()
	eachMode(t, func(t *testing.T, server *servertest.RedisServer, s *Store) {
		ref := acquire(t, s, "n")
		ref.TTL = time.Second
		user := "default"
		if s.plain {
			user = "plain"
		}
		mustDo(t, server, "PERSIST", "lock:n")
		mustDo(t, server, "ACL", "SETUSER", user, "-set")
		if out := s.Renew(t.Context(), []driver.Ref{ref})[0]; kindOf(out.Err) != driver.Denied {
			t.Errorf("the renewal was not denied: %+v", out)
		}
		mustDo(t, server, "ACL", "SETUSER", user, "+set")
		pass(t, server, 24*time.Hour)
		if st := leave(t, s, "n", ref.Token.ID); st.State != lease.Held {
			t.Errorf("a day later, the lock is %v", st.State)
		}
	})
}

// The renewal is applied but its response is lost. The Store repeats it.
func TestLostRenewalResponseKeepsLock(t *testing.T) {
	t.Parallel()
	server := serve(t)
	r := relay.Start(t, server.Addr())
	// An index write would occupy the reserved connection, and go-redis retries on any other.
	s := withoutIndex(newStore(t, r.Addr(), Options{}))
	c := claim(long)
	st := join(t, s, "n", c, lease.Held)
	renewed(t, s, "n", c, st.Ticket) // loads the script
	trap := r.CutReply(isScript(protocol.RenewScript))
	ref := driver.Ref{Name: "n", Token: lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}, TTL: 2 * long}
	if out := s.Renew(t.Context(), []driver.Ref{ref})[0]; out.Err != nil || out.State != lease.Held {
		t.Errorf("a renewal with a lost response: %+v", out)
	}
	<-trap.Caught()
	if again := renewed(t, s, "n", c, st.Ticket); again.State != lease.Held || again.Lease != ref.TTL {
		t.Errorf("the next one: %+v", again)
	}
}

// A proxy responds in order, so a name on a hung shard blocks the rest of its pipeline.
func TestHungShardDoesNotBlockOtherRenewals(t *testing.T) {
	t.Parallel()
	proxy := relay.Start(t, serve(t).Addr())
	s := withoutIndex(storeWith(t, &redis.Options{Addr: proxy.Addr(), ContextTimeoutEnabled: true}, Options{}))
	var refs []driver.Ref
	const hung = 6 // more than one call can try
	for i := range hung {
		refs = append(refs, acquire(t, s, fmt.Sprint("hung", i)))
	}
	refs = append(refs, acquire(t, s, "a"), acquire(t, s, "b"))
	proxy.Stall(func(args []string) bool {
		return slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "lock:hung") })
	})
	eventually(t, "the renewals on the healthy shard", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var failed []driver.Ref
		for i, out := range s.Renew(ctx, refs) {
			switch {
			case out.Err != nil:
				failed = append(failed, refs[i])
			case out.State != lease.Held || i < hung:
				t.Fatalf("renewal of %s = %v", refs[i].Name, out.State)
			}
		}
		refs = failed
		return len(refs) == hung
	})
}

// The server's clock is set back between two joins of one claim. A holder that trusted the step
// would not renew for long, and so not notice that the step was undone.
func TestJoinDoesNotReportAClockStepAsLease(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s, c := newStore(t, server.Addr(), Options{}), claim(time.Minute)
	join(t, s, "n", c, lease.Held)
	pass(t, server, -time.Hour)
	for _, s := range []*Store{s, newStore(t, server.Addr(), Options{})} { // the second missed the first response
		if st := join(t, s, "n", c, lease.Held); st.Lease != c.TTL {
			t.Errorf("Lease = %v, want %v", st.Lease, c.TTL)
		}
	}
}
