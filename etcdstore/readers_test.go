//go:build unix

package etcdstore

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/redlatch/redlatch/lease"
)

func TestBatchesOfReadersShareOneRead(t *testing.T) {
	t.Parallel()
	addrs := startEtcd(t).Addrs()
	var reads atomic.Int64
	s := hookedStore(t, addrs, func(_ context.Context, _, reply any, send func() error) error {
		err := send()
		if r, ok := reply.(*pb.RangeResponse); ok && len(r.Kvs) > 0 {
			reads.Add(1)
		}
		return err
	})
	other := newStore(t, newClient(t, addrs...))
	reader := func() lease.Claim { return lease.Claim{ID: lease.NewID(), TTL: long, Mode: lease.Shared} }
	joinTwo := func(name string, want lease.State) []lease.Claim {
		t.Helper()
		claims := []lease.Claim{reader(), reader()}
		results, err := s.joinBatch(testContext(t), s.keyspace(name), []joinRequest{wanted(claims[0]), wanted(claims[1])})
		check(t, err)
		for _, r := range results {
			if r.State != want {
				t.Fatalf("%s: a reader is %v, want %v", name, r.State, want)
			}
		}
		return claims
	}

	for range 3 {
		joinTwo("alone", lease.Held)
	}
	if n, q := reads.Load(), inspect(t, s, "alone"); n != 0 || len(q.Holders()) != 6 {
		t.Errorf("got %d reads that found claims and %d holders, want 0 and 6", n, len(q.Holders()))
	}

	joinTwo("writer", lease.Held)
	join(t, other, "writer", claim(long), lease.Waiting)
	joinTwo("writer", lease.Waiting)
	joinTwo("writer", lease.Waiting)

	sealer := joinTwo("sealed", lease.Held)[0]
	_, err := other.Leave(testContext(t), "sealed", sealer.ID, 0, lease.Seal{For: time.Hour})
	check(t, err)
	joinTwo("sealed", lease.Waiting)

	join(t, s, "repeated", joinTwo("repeated", lease.Held)[1], lease.Held)
	if q := inspect(t, s, "repeated"); len(q.Claims) != 2 {
		t.Errorf("%d claims after a repeated join, want 2", len(q.Claims))
	}

	for _, c := range joinTwo("released", lease.Held) {
		leave(t, s, "released", c, lease.Held)
	}
	join(t, s, "released", claim(long), lease.Held)
}
