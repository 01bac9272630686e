package quorum_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/drivertest"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

// backdating is a member that dates every lease one second before the call.
type backdating struct{ driver.Store }

func (s backdating) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	st, err := s.Store.Join(ctx, name, c)
	st.Asked, st.Node.Durable = st.Asked.Add(-time.Second), true
	return st, err
}

func (s backdating) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	outcomes := s.Store.Renew(ctx, refs)
	for i := range outcomes {
		outcomes[i].Asked = outcomes[i].Asked.Add(-time.Second)
	}
	return outcomes
}

func TestLeaseIsDatedNoLaterThanByTheMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := quorumOfFive(t, func() driver.Store { return backdating{memstore.New()} })
		c := lease.Claim{ID: lease.NewID(), TTL: time.Minute}
		st, err := s.Join(t.Context(), "x", c)
		if age := elapsed.Now().Sub(st.Asked); err != nil || age < time.Second {
			t.Errorf("Join is dated %v ago, error %v", age, err)
		}
		out := s.Renew(t.Context(), []driver.Ref{{Name: "x", Token: lease.Token{ID: c.ID, Ticket: st.Ticket}, TTL: c.TTL}})[0]
		if age := elapsed.Now().Sub(out.Asked); out.Err != nil || age < time.Second {
			t.Errorf("Renew is dated %v ago, error %v", age, out.Err)
		}
	})
}

func TestNoticesOfAMemberAreForwarded(t *testing.T) {
	drivertest.CheckWrapper(t, memstore.New(), func(next driver.Store) driver.Store {
		return quorumOfFive(t, func() (member driver.Store) {
			member, next = next, memstore.New()
			return member
		})
	})
}

// A read can see votes of a round that its own Store has not won, or is about to withdraw.
func TestWaitGrantsNoLeaseFromARead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := lease.Claim{ID: lease.NewID(), TTL: time.Minute}
		s := quorumOfFive(t, func() driver.Store {
			member := memstore.New()
			if _, err := member.Join(t.Context(), "x", c); err != nil {
				t.Fatal(err)
			}
			return member
		})
		if st, err := s.Wait(t.Context(), "x", c.ID, 0); err != nil || st.State != lease.Held || st.Lease != 0 {
			t.Errorf("Wait = %v for %v, error %v; want held without a lease", st.State, st.Lease, err)
		}
	})
}
