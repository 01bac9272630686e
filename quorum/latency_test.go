package quorum_test

import (
	"context"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/quorum"
)

// far is a durable server whose responses take most of NodeTimeout.
type far struct {
	*memstore.Store
}

const (
	farTimeout = time.Second
	latency    = farTimeout * 9 / 10
)

func (f far) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	return withLatency(ctx, func() (lease.Standing, error) { return f.Store.Join(ctx, name, c) })
}

func (f far) Node(ctx context.Context) (lease.Node, error) {
	return withLatency(ctx, func() (lease.Node, error) {
		n, err := f.Store.Node(ctx)
		n.Durable = true
		return n, err
	})
}

// Names takes more than one round trip, as it does on Redis.
func (f far) Names(ctx context.Context, prefix string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for range 2 {
			if _, err := withLatency(ctx, func() (bool, error) { return true, nil }); err != nil {
				yield("", err)
				return
			}
		}
		f.Store.Names(ctx, prefix)(yield)
	}
}

func (f far) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	return withLatency(ctx, func() (lease.Queue, error) { return f.Store.Inspect(ctx, name) })
}

func (f far) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	out, err := withLatency(ctx, func() ([]driver.Outcome, error) { return f.Store.Renew(ctx, refs), nil })
	if err != nil {
		out = make([]driver.Outcome, len(refs))
		for i := range out {
			out[i].Err = err
		}
	}
	return out
}

func withLatency[T any](ctx context.Context, f func() (T, error)) (response T, err error) {
	select {
	case <-time.After(latency):
		return f()
	case <-ctx.Done():
		return response, &driver.Fault{Kind: driver.Unavailable, Err: ctx.Err()}
	}
}

func newFarQuorum(t *testing.T, nodes []*memstore.Store) *quorum.Store {
	t.Helper()
	var members []quorum.Member
	for i, n := range nodes {
		members = append(members, quorum.Member{Name: string(rune('a' + i)), Store: far{n}})
	}
	s, err := quorum.New(members, quorum.Options{NodeTimeout: farTimeout})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// The join and the durability query each have their own timeout.
func TestFarServersVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, err := redlatch.New(newFarQuorum(t, []*memstore.Store{memstore.New(), memstore.New(), memstore.New()}), redlatch.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = l.Close(context.Background()) }()
		held, err := l.TryLock(t.Context(), "x", redlatch.Options{})
		if err != nil {
			t.Fatal(err)
		}
		if err := held.Unlock(); err != nil {
			t.Error(err)
		}
	})
}

// Another process knows only the hold's fence, and must look up the ticket on each server that was
// raised.
func TestAnotherStoreRenewsHoldOnDistantServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := []*memstore.Store{memstore.New(), memstore.New(), memstore.New()}
		c := lease.Claim{ID: lease.NewID(), TTL: time.Minute}
		var fence uint64
		for i, n := range nodes {
			st, err := n.Join(t.Context(), "x", c)
			if err != nil {
				t.Fatal(err)
			}
			if i == 0 {
				fence = st.Ticket + 1000
			}
			n.Renew(t.Context(), []driver.Ref{{Name: "x", Token: lease.Token{ID: c.ID, Ticket: st.Ticket}, TTL: c.TTL, Fence: fence}})
		}
		s := newFarQuorum(t, nodes)
		out := s.Renew(t.Context(), []driver.Ref{{Name: "x", Token: lease.Token{ID: c.ID, Ticket: fence}, TTL: c.TTL}})[0]
		if out.Err != nil || out.State != lease.Held {
			t.Errorf("%v, error %v", out.State, out.Err)
		}
	})
}

func TestFarServersListTheirNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := []*memstore.Store{memstore.New(), memstore.New(), memstore.New()}
		if _, err := nodes[0].Join(t.Context(), "x", lease.Claim{ID: lease.NewID(), TTL: time.Minute}); err != nil {
			t.Fatal(err)
		}
		var names []string
		for name, err := range newFarQuorum(t, nodes).Names(t.Context(), "") {
			if err != nil {
				t.Fatal(err)
			}
			names = append(names, name)
		}
		if len(names) != 1 || names[0] != "x" {
			t.Errorf("Names = %q, want x", names)
		}
	})
}
