package degrade_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

func mustJoin(t *testing.T, s driver.Store, want lease.State) driver.Ref {
	t.Helper()
	c := lease.Claim{ID: lease.NewID(), TTL: time.Minute}
	st, err := s.Join(t.Context(), "x", c)
	if err != nil || st.State != want {
		t.Fatalf("Join = %v, %v; want %v", st.State, err, want)
	}
	return driver.Ref{Name: "x", Token: lease.Token{ID: c.ID, Ticket: st.Ticket}, TTL: c.TTL}
}

func TestResumedHoldThatThePrimaryLostIsNotRenewed(t *testing.T) {
	for name, tt := range map[string]struct {
		renewedBefore, taken bool
		seal                 lease.Seal
	}{
		"deleted after a renewal": {renewedBefore: true},
		"taken":                   {taken: true},
		"broken":                  {seal: lease.Seal{For: time.Minute, By: "operator"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				primary, local := memstore.New(), memstore.New()
				refs := []driver.Ref{mustJoin(t, open(t, primary, local), lease.Held)}
				resumer := open(t, primary, local)
				defer resumer.Close()
				if tt.renewedBefore {
					resumer.Renew(t.Context(), refs)
				}
				if _, err := primary.Leave(t.Context(), "x", refs[0].Token.ID, 0, tt.seal); err != nil {
					t.Fatal(err)
				}
				if tt.taken {
					mustJoin(t, primary, lease.Held)
				}
				if out := resumer.Renew(t.Context(), refs)[0]; out.Err != nil || out.State != lease.Gone {
					t.Errorf("Renew = %v, %v; want gone", out.State, out.Err)
				}
			})
		})
	}
}

// A claim that waits for the primary holds the local lock, which is all that another Store can read.
func TestWaitGrantsNoLeaseFromARead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary, local := memstore.New(), memstore.New()
		mustJoin(t, primary, lease.Held)
		waiting := mustJoin(t, open(t, primary, local), lease.Waiting)
		if st, err := open(t, primary, local).Wait(t.Context(), "x", waiting.Token.ID, 0); err != nil || st.Lease != 0 {
			t.Errorf("Wait returned a lease of %v, error %v", st.Lease, err)
		}
	})
}

// The holder may still be running, so the other processes of its host must wait for its release.
func TestLostDegradedHoldKeepsTheHostLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := memstore.New()
		h := newHost(t, primary)
		s := open(t, h.primary, h.local)
		defer s.Close()
		h.primary.state.Store(refuses)
		refs := []driver.Ref{mustJoin(t, s, lease.Held)}
		mustJoin(t, primary, lease.Held)
		h.primary.state.Store(up)

		s.Renew(t.Context(), refs) // finds the other holder in the background
		synctest.Wait()
		mustJoin(t, h.local, lease.Waiting)
		if out := s.Renew(t.Context(), refs)[0]; out.Err != nil || out.State != lease.Gone {
			t.Errorf("Renew = %v, %v; want gone", out.State, out.Err)
		}
	})
}
