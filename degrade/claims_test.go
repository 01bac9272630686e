package degrade_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/degrade"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

func joinClaim(t *testing.T, s driver.Store, c lease.Claim, want lease.State) lease.Standing {
	t.Helper()
	st, err := s.Join(t.Context(), "x", c)
	if err != nil || st.State != want {
		t.Fatalf("Join = %v, %v; want %v", st.State, err, want)
	}
	return st
}

func TestEndedClaimsAreForgotten(t *testing.T) {
	const ttl = 10 * time.Second
	rival := lease.Claim{ID: lease.NewID(), TTL: time.Hour}
	renew := func(t *testing.T, s driver.Store, c lease.Claim, held lease.Standing, want lease.State) {
		t.Helper()
		ref := driver.Ref{Name: "x", Token: lease.Token{ID: c.ID, Ticket: held.Ticket}, TTL: c.TTL}
		if out := s.Renew(t.Context(), []driver.Ref{ref})[0]; out.Err != nil || out.State != want {
			t.Fatalf("Renew = %v, %v; want %v", out.State, out.Err, want)
		}
	}
	for name, run := range map[string]func(t *testing.T, s *degrade.Store, h *host, c lease.Claim){
		"released": func(t *testing.T, s *degrade.Store, _ *host, c lease.Claim) {
			held := joinClaim(t, s, c, lease.Held)
			if _, err := s.Leave(t.Context(), "x", c.ID, held.Ticket, lease.Seal{}); err != nil {
				t.Fatal(err)
			}
		},
		"rejected": func(t *testing.T, s *degrade.Store, h *host, c lease.Claim) {
			joinClaim(t, h.primary, rival, lease.Held)
			c.NoWait = true
			joinClaim(t, s, c, lease.Busy)
		},
		"expired while waiting": func(t *testing.T, s *degrade.Store, h *host, c lease.Claim) {
			joinClaim(t, h.local, rival, lease.Held)
			queued := joinClaim(t, s, c, lease.Waiting)
			time.Sleep(2 * ttl)
			if st, err := s.Wait(t.Context(), "x", c.ID, queued.Rev); err != nil || st.State != lease.Gone {
				t.Fatalf("Wait = %v, %v; want %v", st.State, err, lease.Gone)
			}
		},
		"expired while held": func(t *testing.T, s *degrade.Store, _ *host, c lease.Claim) {
			held := joinClaim(t, s, c, lease.Held)
			time.Sleep(2 * ttl)
			renew(t, s, c, held, lease.Gone)
		},
		"lost to a holder on the primary": func(t *testing.T, s *degrade.Store, h *host, c lease.Claim) {
			joinClaim(t, h.primary, rival, lease.Held)
			h.primary.state.Store(refuses)
			held := joinClaim(t, s, c, lease.Held)
			h.primary.state.Store(up)
			time.Sleep(ttl / 2)
			renew(t, s, c, held, lease.Held) // starts the attempt on the primary
			synctest.Wait()
			renew(t, s, c, held, lease.Gone)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHost(t, memstore.New())
				s, err := degrade.New(h.primary, h.local, degrade.Options{})
				if err != nil {
					t.Fatal(err)
				}
				defer s.Close()
				run(t, s, h, lease.Claim{ID: lease.NewID(), TTL: ttl})
				if n := s.Entries(); n != 0 {
					t.Errorf("%d claims remain, want none", n)
				}
			})
		})
	}
}
