package memstore

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

func claim(ttl time.Duration) lease.Claim { return lease.Claim{ID: lease.NewID(), TTL: ttl} }

func join(t *testing.T, s *Store, name string, c lease.Claim) lease.Standing {
	t.Helper()
	st, err := s.Join(t.Context(), name, c)
	if err != nil {
		t.Fatalf("join: %v", err)
	}
	return st
}

func leave(t *testing.T, s *Store, name string, c lease.Claim) {
	t.Helper()
	if _, err := s.Leave(t.Context(), name, c.ID, 0, lease.Seal{}); err != nil {
		t.Fatalf("leave: %v", err)
	}
}

func (s *Store) numNames() int {
	s.mu.Lock()
	defer s.mu.Unlock()

	return len(s.names)
}

func TestLeaseExpiresExactly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Store
		join(t, &s, "x", claim(time.Minute))
		start := time.Now()
		next := claim(time.Hour)
		st := join(t, &s, "x", next)
		st, err := s.Wait(t.Context(), "x", next.ID, st.Rev)
		if err != nil || st.State != lease.Held {
			t.Fatalf("%v, error %v", st.State, err)
		}
		if took := time.Since(start); took != time.Minute {
			t.Errorf("the lease expired after %v, want 1m", took)
		}
		if st.Lease != time.Hour {
			t.Errorf("lease = %v, want a full hour from this response", st.Lease)
		}
	})
}

// A renewal postpones the holder's expiry, and a waiter's shorter lease expires in the meantime.
func TestWaiterWakesAtNextExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Store
		mine := claim(time.Minute)
		held := join(t, &s, "x", mine)
		start := time.Now()
		next := claim(time.Hour)
		st := join(t, &s, "x", next)
		time.Sleep(30 * time.Second)
		ref := driver.Ref{Name: "x", Token: lease.Token{ID: mine.ID, Ticket: held.Ticket}, TTL: time.Minute}
		s.Renew(t.Context(), []driver.Ref{ref})
		short := claim(time.Second)
		lost := join(t, &s, "x", short)
		if lost, err := s.Wait(t.Context(), "x", short.ID, lost.Rev); err != nil || lost.State != lease.Gone {
			t.Errorf("the short claim is %v, error %v, want it gone", lost.State, err)
		}
		if took := time.Since(start); took != 31*time.Second {
			t.Errorf("the short claim expired after %v, want 31s", took)
		}
		if st, err := s.Wait(t.Context(), "x", next.ID, st.Rev); err != nil || st.State != lease.Held {
			t.Errorf("%v, error %v", st.State, err)
		}
		if took := time.Since(start); took != 90*time.Second {
			t.Errorf("granted after %v, want 90s", took)
		}
	})
}

// Names that are used once do not accumulate, however their claims end.
func TestIdleNamesAreEvicted(t *testing.T) {
	for what, use := range map[string]func(s *Store, name string){
		"left":      func(s *Store, name string) { c := claim(time.Minute); join(t, s, name, c); leave(t, s, name, c) },
		"lost":      func(s *Store, name string) { join(t, s, name, claim(time.Minute)) },
		"early":     func(s *Store, name string) { leave(t, s, name, claim(time.Minute)) },
		"inspected": func(s *Store, name string) { _, _ = s.Inspect(t.Context(), name) },
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var s Store
				const perMinute = 100
				for i := range 100 * perMinute {
					use(&s, fmt.Sprint(what, i))
					time.Sleep(time.Minute / perMinute)
				}
				if n := s.numNames(); n > 2*perMinute {
					t.Errorf("%d names are stored, but at most %d are in use", n, perMinute)
				}
			})
		})
	}
}

func TestEvictionDoesNotReuseTickets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Store
		var last uint64
		for i := range 2000 {
			c := claim(time.Minute)
			c.Room = i % (lease.RoomLimit + 1)
			if i%5 == 0 && last != 0 {
				c.Fence = last + uint64(i%200) - 100 // near the last ticket, whether or not the name was evicted
			}
			st := join(t, &s, "x", c)
			if low := st.Ticket - uint64(st.Room); low <= last {
				t.Fatalf("tickets %d to %d after %d, in round %d", low, st.Ticket, last, i)
			}
			last = st.Ticket
			leave(t, &s, "x", c)
			time.Sleep(time.Duration(i%97) * time.Microsecond)
			if i%10 == 4 { // new names cause "x" to be evicted
				time.Sleep(20 * time.Millisecond)
				for n := range 4 {
					join(t, &s, fmt.Sprint(i, n), claim(minTTL))
				}
			}
		}
		c := claim(time.Minute)
		c.Fence = lease.MaxTicket - 10
		join(t, &s, "x", c)
		leave(t, &s, "x", c)
		time.Sleep(time.Hour)
		if st := join(t, &s, "x", claim(time.Minute)); st.Ticket <= c.Fence {
			t.Errorf("ticket %d after a proposed %d", st.Ticket, c.Fence)
		}
		if st := join(t, &s, "y", claim(time.Minute)); st.Ticket >= c.Fence {
			t.Errorf("the proposal raised another name's ticket to %d", st.Ticket)
		}
	})
}

func TestReleaseWakesOneWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Store
		mine := claim(time.Hour)
		join(t, &s, "x", mine)
		var woken sync.Map
		var work sync.WaitGroup
		ctx, cancel := context.WithCancel(t.Context())
		for range 100 {
			c := claim(time.Hour)
			st := join(t, &s, "x", c)
			work.Go(func() {
				if st, err := s.Wait(ctx, "x", c.ID, st.Rev); err == nil {
					woken.Store(c.ID, st.State)
				}
			})
		}
		synctest.Wait()
		leave(t, &s, "x", mine)
		synctest.Wait()
		n := 0
		woken.Range(func(_, state any) bool {
			if n++; state != lease.Held {
				t.Errorf("woken as %v", state)
			}
			return true
		})
		if n != 1 {
			t.Errorf("the release woke %d waiters, want 1", n)
		}
		cancel()
		work.Wait()
	})
}

func TestConcurrentWaitsForOneClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Store
		mine, next := claim(time.Hour), claim(time.Hour)
		join(t, &s, "x", mine)
		st := join(t, &s, "x", next)
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var work sync.WaitGroup
		for i := range 3 {
			work.Go(func() {
				ctx := t.Context()
				if i == 0 {
					ctx = short
				}
				st, err := s.Wait(ctx, "x", next.ID, st.Rev)
				if i == 0 && !errors.Is(err, context.DeadlineExceeded) || i > 0 && st.State != lease.Held {
					t.Errorf("caller %d: %v, error %v", i, st.State, err)
				}
			})
		}
		time.Sleep(time.Minute)
		leave(t, &s, "x", mine)
		work.Wait()
	})
}
