package etcdstore

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/redlatch/redlatch/lease"
)

// wanted returns the request of a caller that does not give up.
func wanted(c lease.Claim) joinRequest { return joinRequest{c, func() bool { return true }} }

func TestBatchOmitsAClaimWhoseCallerGaveUp(t *testing.T) {
	t.Parallel()
	s := newStore(t, newClient(t, startEtcd(t).Addrs()...))
	abandoned := joinRequest{lease.Claim{ID: lease.NewID(), TTL: long}, func() bool { return false }}
	other := lease.Claim{ID: lease.NewID(), TTL: long}
	for _, batch := range [][]joinRequest{{abandoned}, {abandoned, wanted(other)}} {
		results, err := s.joinBatch(testContext(t), s.keyspace("n"), batch)
		check(t, err)
		if results[0].err == nil {
			t.Errorf("the abandoned claim is %v", results[0].State)
		}
	}
	if q := inspect(t, s, "n"); len(q.Claims) != 1 || q.Claims[0].ID != other.ID {
		t.Errorf("the lock has the claims %v", q.Claims)
	}
}

func TestFailedJoinReportsWhetherItHadNoEffect(t *testing.T) {
	t.Parallel()
	addrs := startEtcd(t).Addrs()
	for name, losesWrite := range map[string]bool{"a lost lease": false, "a lost transaction": true} {
		ctx, cancel := context.WithCancel(testContext(t))
		s := hookedStore(t, addrs, func(_ context.Context, _, reply any, send func() error) error {
			err := send()
			if _, isWrite := reply.(*pb.TxnResponse); isWrite == losesWrite {
				cancel()
				return context.Canceled
			}
			return err
		})
		if st, err := s.Join(ctx, name, lease.Claim{ID: lease.NewID(), TTL: long}); err == nil || st.NoEffect == losesWrite {
			t.Errorf("%s: Join = %v with NoEffect %t", name, err, st.NoEffect)
		}
		cancel()
	}
}
