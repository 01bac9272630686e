//go:build unix

package redisstore

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

func TestReleasedNameLeavesNoKeys(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := storeWith(t, &redis.Options{Addr: server.Addr(), MaxRetries: -1}, Options{})
	for range 20 { // the first ones alone, the rest in batches
		pass(t, server, 10*time.Millisecond)
		held := acquire(t, s, "order:"+ownName())
		mustRenew(t, s, held, lease.Held)
		leave(t, s, held.Name, held.Token.ID)
	}
	pass(t, server, 10*time.Millisecond)
	held, waiter := acquire(t, s, "order:contended"), claim(long)
	pass(t, server, 10*time.Millisecond)
	queued := join(t, s, held.Name, waiter, lease.Waiting)
	leave(t, s, held.Name, held.Token.ID)
	gets(t, s, held.Name, waiter, queued)
	leave(t, s, held.Name, waiter.ID)
	pass(t, server, 31*time.Second)
	if keys := mustDo(t, server, "KEYS", "*order:*").([]any); len(keys) > 0 {
		t.Errorf("%d keys remain, such as %q", len(keys), keys[0])
	}
}

func TestExpiredSealsAndPermitsLeaveNoKeys(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := withoutIndex(newStore(t, server.Addr(), Options{}))
	held := acquire(t, s, "sealed")
	if _, err := s.Leave(t.Context(), held.Name, held.Token.ID, held.Token.Ticket, lease.Seal{For: long}); err != nil {
		t.Fatal(err)
	}
	join(t, s, "semaphore", permit(long, 1, 3), lease.Held)
	pass(t, server, 2*time.Hour)
	if keys := mustDo(t, server, "KEYS", "*").([]any); len(keys) > 0 {
		t.Errorf("keys remain: %q", keys)
	}
}

func TestFencesSurviveAClockThatStepsBack(t *testing.T) {
	t.Parallel()
	server := serve(t)
	cold := func() *Store { return newStore(t, server.Addr(), Options{}) }
	warm := func() *Store { return warmUp(t, cold()) }
	plain := func() *Store { return newPlain(t, server, server.Addr()).plainStore }
	restricted := func() *Store {
		return warmUp(t, as(t, server, "u", append(needed(t, Options{}), "resetkeys", "~lock:warm*", "~lock:{lock:warm*")...))
	}
	for _, tt := range []struct {
		name          string
		before, after func() *Store
		mode          lease.Mode
	}{
		{"single calls", cold, cold, lease.Exclusive},
		{"batches", warm, warm, lease.Exclusive},
		{"readers", cold, cold, lease.Shared},
		{"plain", warm, plain, lease.Exclusive},
		{"user restricted to its own names", restricted, restricted, lease.Exclusive},
	} {
		before, after, name := tt.before(), tt.after(), "warm "+tt.name
		cycle := func(s *Store) uint64 {
			c := claim(time.Second)
			c.Mode = tt.mode
			defer leave(t, s, name, c.ID)
			return join(t, s, name, c, lease.Held).Ticket
		}
		pass(t, server, 3*time.Hour)
		last := cycle(before)
		for range 2 {
			pass(t, server, 10*time.Minute)
			mustDo(t, server, "GET", before.keys.keys(name, "")[protocol.LastKey]) // deletes the key if it has expired
			pass(t, server, -30*time.Minute)
			next := cycle(after)
			if next <= last {
				t.Errorf("%s: fence %d after %d", tt.name, next, last)
			}
			last = next
		}
	}
}

// A handoff writes an expired ticket key again. That key hides the floor.
func TestHandoffKeepsTheHighestTicket(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := newStore(t, server.Addr(), Options{})
	held := acquire(t, s, "n")
	var latest lease.Standing
	for range 2 {
		pass(t, server, time.Second)
		latest = join(t, s, "n", claim(long), lease.Waiting)
	}
	mustDo(t, server, "DEL", s.keys.keys("n", "")[protocol.LastKey])
	pass(t, server, -time.Minute)
	leave(t, s, "n", held.Token.ID)
	if next := join(t, s, "n", claim(long), lease.Waiting); next.Ticket <= latest.Ticket {
		t.Errorf("ticket %d follows %d", next.Ticket, latest.Ticket)
	}
}

// The clock is eight hours fast for one acquire and is then corrected. Later fences exceed that
// one, so they are ahead of the clock for longer than an idle name's keys normally last.
func TestFencesIncreaseWhileAheadOfTheClock(t *testing.T) {
	t.Parallel()
	server := serve(t)
	single, batched := newStore(t, server.Addr(), Options{}), warmUp(t, newStore(t, server.Addr(), Options{}))
	plain := newPlain(t, server, server.Addr()).plainStore
	pass(t, server, 8*time.Hour)
	fast := acquire(t, single, "fast")
	leave(t, single, fast.Name, fast.Token.ID)
	pass(t, server, -8*time.Hour)

	cycles := map[string]func(name string) uint64{}
	for name, s := range map[string]*Store{"single": single, "batched": batched, "plain": plain} {
		cycles[name] = func(name string) uint64 {
			if s == single {
				s.freeScore = 0
			}
			held := acquire(t, s, name)
			leave(t, s, name, held.Token.ID)
			return held.Token.Ticket
		}
		cycles["raised by a renewal, "+name] = func(name string) uint64 {
			held := acquire(t, s, name)
			defer leave(t, s, name, held.Token.ID)
			held.Fence = held.Token.Ticket + 1000
			mustRenew(t, s, held, lease.Held)
			return held.Token.Ticket
		}
	}
	last := map[string]uint64{}
	for range 3 {
		for name, cycle := range cycles {
			for range 2 {
				next := cycle(name)
				if next <= last[name] {
					t.Errorf("%s: fence %d after %d", name, next, last[name])
				}
				last[name] = next
			}
		}
		pass(t, server, time.Minute)
		for _, name := range []string{"single", "batched"} {
			if mustDo(t, server, "EXISTS", single.keys.keys(name, "")[protocol.LastKey]) != int64(0) {
				t.Errorf("%s: the ticket key remains, although the floor could cover it", name)
			}
		}
		pass(t, server, 2*time.Hour)
	}
}
