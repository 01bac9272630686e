//go:build unix

package redisstore

import (
	"fmt"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

func TestFencesGrowWhenTheCounterIsLost(t *testing.T) {
	t.Parallel()
	eachMode(t, func(t *testing.T, server *servertest.RedisServer, s *Store) {
		server.ClockStands(0) // run the clock, which provides the fences after a loss
		last := uint64(0)
		for i := range 50 {
			c := claim(long)
			c.Room = i % 5
			st := join(t, s, "n", c, lease.Held)
			if st.Ticket-uint64(st.Room) <= last {
				t.Fatalf("ticket %d with room for %d after %d", st.Ticket, st.Room, last)
			}
			last = st.Ticket
			leave(t, s, "n", c.ID)
			if i%3 == 2 { // before claims with and without room, which use different scripts
				mustDo(t, server, "DEL", s.keys.keys("n", "")[protocol.LastKey], s.keys.floor("0"))
			}
		}
	})
}

// An overwritten counter counts as lost and is repaired.
func TestFencesGrowWhenTheCounterIsDamaged(t *testing.T) {
	t.Parallel()
	eachMode(t, func(t *testing.T, server *servertest.RedisServer, s *Store) {
		server.ClockStands(0) // as above
		other := newStore(t, server.Addr(), Options{})
		counter := s.keys.keys("n", "")[protocol.LastKey]
		var fence uint64
		for _, damage := range []string{
			"garbage", "", "-5", "nan", "inf", "1e300", "1.5", " 7", "0x10", "9007199254740990", "9007199254740991", "9007199254740992",
			"18446744073709551615", "99999999999999999999999",
		} {
			grows := func(what string, st lease.Standing) {
				t.Helper()
				if st.Ticket-uint64(st.Room) <= fence || st.Ticket > lease.MaxTicket-1<<50 {
					t.Errorf("with the counter %q: ticket %d with room for %d %s, after %d", damage, st.Ticket, st.Room, what, fence)
				}
				fence = st.Ticket
			}
			for range 2 {
				mustDo(t, server, "SET", counter, damage)
				c := claim(long)
				c.Room = 3
				st := join(t, s, "n", c, lease.Held)
				grows("at once", st)
				if got := mustDo(t, server, "GET", counter); got != fmt.Sprint(st.Ticket) {
					t.Errorf("the counter %q is %v after ticket %d", damage, got, st.Ticket)
				}
				mustDo(t, server, "SET", counter, damage)
				ref := driver.Ref{Name: "n", Token: lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}, TTL: c.TTL, Fence: st.Ticket + 10}
				if out := s.Renew(t.Context(), []driver.Ref{ref})[0]; out.Err != nil || out.State != lease.Held {
					t.Errorf("with the counter %q: renewed: %+v", damage, out)
				}
				fence += 10
				if q, err := s.Inspect(t.Context(), "n"); err != nil || q.Last != fence {
					t.Errorf("with the counter %q: inspect: %d, %v, want %d", damage, q.Last, err, fence)
				}
				waits := claim(long)
				grows("in the queue", join(t, other, "n", waits, lease.Waiting))
				leave(t, other, "n", waits.ID)
				leave(t, s, "n", c.ID)
			}
		}
	})
}

func TestFencesGrowWhenTheServersClockIsBehindThem(t *testing.T) {
	t.Parallel()
	eachMode(t, func(t *testing.T, server *servertest.RedisServer, s *Store) {
		ahead := uint64(time.Now().Add(time.Hour).UnixMicro())
		c := claim(long)
		c.Fence = ahead
		if st := join(t, s, "n", c, lease.Held); st.Ticket != ahead {
			t.Errorf("proposed %d, got %d", ahead, st.Ticket)
		}
		token := lease.Token{ID: c.ID, Ticket: ahead, Owner: c.Owner}
		out := s.Renew(t.Context(), []driver.Ref{{Name: "n", Token: token, TTL: c.TTL, Fence: ahead + 1000}})
		if out[0].State != lease.Held {
			t.Fatalf("renew: %+v", out[0])
		}
		leave(t, s, "n", c.ID)
		c = claim(long)
		c.Room = 10
		if st := join(t, s, "n", c, lease.Held); st.Ticket != ahead+1001 || st.Room != 0 || st.Prev != ahead+1000 {
			t.Errorf("after %d: %+v", ahead+1000, st)
		}
		leave(t, s, "n", c.ID)
		if st := join(t, s, "n", claim(time.Second), lease.Held); st.Ticket != ahead+1002 {
			t.Errorf("after %d: %+v", ahead+1001, st)
		}
	})
}

func TestAgedClaimIsQueuedByWaitStart(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := newStore(t, server.Addr(), Options{})
	holder := claim(long)
	held := join(t, s, "n", holder, lease.Held)
	var last uint64
	waits := func(age time.Duration, ahead int) lease.Claim {
		t.Helper()
		pass(t, server, 10*time.Millisecond)
		c := claim(long)
		c.Age, c.Room = age, lease.RoomLimit
		st := join(t, s, "n", c, lease.Waiting)
		if st.Ahead != ahead || st.Room != c.Room || st.Prev < last {
			t.Errorf("with an age of %v: %d are ahead, want %d; room %d; the highest ticket was %d, before %d", age, st.Ahead, ahead, st.Room, st.Prev, last)
		}
		last = st.Prev
		return c
	}
	third := waits(0, 1)
	fifth := waits(0, 2)
	fourth := waits(15*time.Millisecond, 2)
	first := waits(time.Hour, 1)
	second := waits(40*time.Millisecond+5*time.Microsecond, 2) // within the third claim's room
	fence := held.Ticket
	for _, next := range []lease.Claim{first, second, third, fourth, fifth} {
		leave(t, s, "n", holder.ID)
		st := join(t, s, "n", next, lease.Held)
		if st.Ticket-uint64(st.Room) <= fence {
			t.Errorf("fence %d with room %d after %d", st.Ticket, st.Room, fence)
		}
		holder, fence = next, st.Ticket
	}
}

// Room below a ticket serves local handoffs. If every join got room, tickets could run hours ahead
// of the clock, which protects them when the counter is lost.
func TestNoRoomFarAheadOfTheClock(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a := newStore(t, server.Addr(), Options{})
	for _, test := range []struct {
		ahead time.Duration
		room  int
	}{{0, 7}, {50 * time.Millisecond, 7}, {time.Second, 0}} {
		name := fmt.Sprint("n", test.ahead)
		last := clock(t, server) + test.ahead.Microseconds()
		mustDo(t, server, "SET", a.keys.keys(name, "")[3], fmt.Sprint(last), "PX", "60000")
		c := claim(long)
		c.Room = 7
		if st := join(t, a, name, c, lease.Held); st.Room != test.room || st.Ticket < uint64(last)+1 {
			t.Errorf("with the last ticket %v ahead: ticket %d after %d, room %d", test.ahead, st.Ticket, last, st.Room)
		}
	}
}

func TestInspectReportsTheHoldersRoom(t *testing.T) {
	t.Parallel()
	s := newStore(t, serve(t).Addr(), Options{})
	first, second := claim(long), claim(long)
	first.Room, second.Room = 5, lease.RoomLimit
	join(t, s, "n", first, lease.Held)
	join(t, s, "n", second, lease.Waiting)
	for _, c := range []lease.Claim{first, second} {
		if q, err := s.Inspect(t.Context(), "n"); err != nil || len(q.Holders()) != 1 || q.Holders()[0].Room != c.Room {
			t.Errorf("Inspect = %+v, %v; want a holder with room %d", q, err, c.Room)
		}
		leave(t, s, "n", c.ID)
	}
}

// Hazard: A client's wall clock lowers a fence.
// Safeguard: The server allocates fences, except on etcd.
func TestFenceComesFromTheServersClock(t *testing.T) {
	t.Parallel()
	eachMode(t, func(t *testing.T, server *servertest.RedisServer, s *Store) {
		pass(t, server, -8*time.Hour)
		if got, want := acquire(t, s, "n").Token.Ticket, clock(t, server); got != uint64(want) {
			t.Errorf("fence = %d, want the server's time %d", got, want)
		}
	})
}
