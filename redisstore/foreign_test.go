//go:build unix

package redisstore

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

func TestForeignHolders(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := newStore(t, server.Addr(), Options{})
	mustDo(t, server, "SET", "lock:endless", "\x00theirs")
	c := claim(long)
	st := join(t, s, "endless", c, lease.Waiting)
	if st.Holder == nil || st.Holder.Foreign != "\x00theirs" || st.Left != 0 {
		t.Errorf("holder %+v, left %v", st.Holder, st.Left)
	}
	mine := claim(long)
	join(t, s, "mine", mine, lease.Held)
	if q, err := s.Inspect(t.Context(), "mine"); err != nil || q.Claims[0].TTL != 0 || q.Claims[0].Expires.Sub(q.Now).Round(time.Millisecond) != mine.TTL {
		t.Errorf("the lease duration was not preserved: %+v, %v", q, err)
	}
	q, err := s.Inspect(t.Context(), "endless")
	if err != nil || len(q.Claims) != 2 || q.Claims[0].Foreign != "\x00theirs" || !q.Claims[0].Held() || !q.Claims[0].Expires.IsZero() {
		t.Errorf("inspect: %+v, %v", q, err)
	}
	if st := leave(t, s, "endless", lease.NewID()); st.Holder == nil {
		t.Errorf("left: %+v", st)
	}
	go func() {
		_, _ = server.Do("DEL", "lock:endless") // without a notification
	}()
	gets(t, s, "endless", c, st)
	if v, _ := server.Do("SET", "lock:endless", "x", "NX"); v != nil {
		t.Errorf("a foreign client got a lock that is held: %v", v)
	}
}

// An empty value is also a foreign lock.
func TestAnEmptyValueIsAHolder(t *testing.T) {
	t.Parallel()
	eachMode(t, func(t *testing.T, server *servertest.RedisServer, s *Store) {
		other := func(what string, h *lease.Holder, left time.Duration) {
			t.Helper()
			if h == nil || h.ID != "" || h.Foreign != `""` || left.Round(time.Millisecond) != 30*time.Second {
				t.Errorf("%s: held by %+v for %v", what, h, left)
			}
		}
		mine := claim(long)
		held := join(t, s, "n", mine, lease.Held)
		mustDo(t, server, "SET", "lock:n", "", "PX", "30000")
		ref := driver.Ref{Name: "n", Token: lease.Token{ID: mine.ID, Ticket: held.Ticket, Owner: mine.Owner}, TTL: time.Minute}
		out := s.Renew(t.Context(), []driver.Ref{ref})[0]
		if out.Err != nil || out.State != lease.Gone {
			t.Errorf("renewed: %+v", out)
		}
		other("renew", out.Holder, out.Left)
		st := leave(t, s, "n", mine.ID)
		other("leave", st.Holder, st.Left)
		try := claim(long)
		try.NoWait = true
		st = join(t, s, "n", try, lease.Busy)
		other("busy", st.Holder, st.Left)
		waits := claim(long)
		st = join(t, s, "n", waits, lease.Waiting)
		other("waiting", st.Holder, st.Left)
		if st.Ahead != 1 {
			t.Errorf("%d are ahead", st.Ahead)
		}
		q, err := s.Inspect(t.Context(), "n")
		if err != nil || len(q.Holders()) != 1 {
			t.Fatalf("inspect: %+v, %v", q, err)
		}
		other("inspect", q.Holders()[0].Holder(), q.Holders()[0].Expires.Sub(q.Now))
		mustDo(t, server, "DEL", "lock:n") // without a notification
		gets(t, s, "n", waits, st)
		leave(t, s, "n", waits.ID)
		if q, err := s.Inspect(t.Context(), "n"); err != nil || len(q.Claims) != 0 {
			t.Errorf("inspect of a free name: %+v, %v", q, err)
		}
	})
}

func TestAnyForeignValueIsAHolder(t *testing.T) {
	t.Parallel()
	eachMode(t, func(t *testing.T, server *servertest.RedisServer, s *Store) {
		almostOurs := lease.Token{ID: lease.NewID(), Ticket: 7}.String() + "\x00"
		for _, value := range []string{"\xec\xec", "42", "-1", "Infinity", `{"pid":7}`, ".", "....", "x.1.2.", lease.NewID(), almostOurs, strings.Repeat("v", 1<<16)} {
			mustDo(t, server, "SET", "lock:n", value, "PX", "60000")
			if st := join(t, s, "n", unwilling(claim(long)), lease.Busy); st.Holder == nil || st.Holder.ID != "" {
				t.Errorf("%.40q: the holder is %+v, want a foreign one", value, st.Holder)
			}
			q, err := s.Inspect(t.Context(), "n")
			if err != nil || len(q.Holders()) != 1 || q.Holders()[0].Foreign != value {
				t.Errorf("%.40q: Inspect = %.200v, %v", value, q, err)
			}
		}
	})
}

func TestForeignHolderWithExpiryIsPolled(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := newStore(t, server.Addr(), Options{})
	mustDo(t, server, "SET", "lock:n", "theirs", "PX", "30000")
	c := claim(long)
	st := join(t, s, "n", c, lease.Waiting)
	mustDo(t, server, "DEL", "lock:n") // without a notification
	gets(t, s, "n", c, st)
}

func TestForeignClientsGetAGap(t *testing.T) {
	t.Parallel()
	server := serve(t)
	o := Options{Foreign: true}
	a, b := newStore(t, server.Addr(), o), newStore(t, server.Addr(), o)
	claims := make([]lease.Claim, 40)
	standings := make([]lease.Standing, 40)
	for i := range claims {
		claims[i] = claim(long)
		s, want := a, lease.Waiting
		if i%2 == 1 {
			s = b
		}
		if i == 0 {
			want = lease.Held
		}
		standings[i] = join(t, s, "n", claims[i], want)
	}
	for i := range claims {
		s := a
		if i%2 == 1 {
			s = b
		}
		gets(t, s, "n", claims[i], standings[i])
		leave(t, s, "n", claims[i].ID)
		if v := mustDo(t, server, "SET", "lock:n", "theirs", "NX", "PX", "50"); v == "OK" {
			if i < 10 || i == len(claims)-1 {
				t.Errorf("a gap after %d turns", i+1)
			}
			return
		}
	}
	t.Error("a foreign client never got the lock")
}

// The first waiter is subscribed but hung. Another waiter's poll after the gap makes progress.
func TestGapEndsDespiteHungFirstWaiter(t *testing.T) {
	t.Parallel()
	server := serveInTime(t)
	o := Options{Foreign: true}
	a, b, c := newStore(t, server.Addr(), o), newStore(t, server.Addr(), o), newStore(t, server.Addr(), o)
	holder, hangs, waits := claim(long), claim(500*time.Millisecond), claim(long)
	join(t, a, "n", holder, lease.Held)
	join(t, b, "n", hangs, lease.Waiting) // Wait is never called
	st := join(t, c, "n", waits, lease.Waiting)
	mustDo(t, server, "HSET", a.keys.keys("n", "")[protocol.WaitersKey], "!turns", fmt.Sprintf("15 %d", time.Now().UnixMilli()))
	leave(t, a, "n", holder.ID)
	if v := mustDo(t, server, "GET", "lock:n"); v != nil {
		t.Fatalf("no gap: the key has %v", v)
	}
	gets(t, c, "n", waits, st)
}
