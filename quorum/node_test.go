package quorum_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/quorum"
)

// node is a server with fault injection.
type node struct {
	driver.Store // the initial store; now is the current one

	mu    sync.Mutex
	now   driver.Store
	state nodeState
	late  time.Duration // delays each call, which is applied even if the caller has given up
	slow  time.Duration // like late, but only for Leave
	young bool          // started recently
	calls int
}

type nodeState uint8

const (
	up      nodeState = iota
	hangs             // never responds
	refuses           // refuses connections
)

func newNode() *node {
	s := memstore.New()
	return &node{Store: s, now: s}
}

func (n *node) set(f func(n *node)) {
	n.mu.Lock()
	defer n.mu.Unlock()

	f(n)
}

// wipe restarts the server empty. Its counters are lost, too.
func (n *node) wipe() { n.set(func(n *node) { n.now = memstore.New() }) }

var errRefused = &driver.Fault{Kind: driver.Unavailable, Err: errors.New("connection refused")}

// call calls f, subject to the node's current faults.
func (n *node) call(ctx context.Context, f func(ctx context.Context, s driver.Store)) error {
	return n.callLater(ctx, false, f)
}

func (n *node) callLater(ctx context.Context, leave bool, f func(ctx context.Context, s driver.Store)) error {
	n.mu.Lock()
	s, state, late := n.now, n.state, n.late
	if leave {
		late = max(late, n.slow)
	}
	n.calls++
	n.mu.Unlock()
	switch {
	case state == refuses:
		return errRefused
	case state == hangs:
		<-ctx.Done()
		return &driver.Fault{Kind: driver.Unavailable, Err: ctx.Err()}
	case late == 0:
		f(ctx, s)
		return nil
	}
	done := make(chan struct{})
	go func() {
		time.Sleep(late)
		f(context.WithoutCancel(ctx), s)
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return &driver.Fault{Kind: driver.Unavailable, Err: ctx.Err()}
	}
}

func (n *node) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	type response struct {
		st  lease.Standing
		err error
	}
	got := make(chan response, 1)
	if err := n.call(ctx, func(ctx context.Context, s driver.Store) {
		st, err := s.Join(ctx, name, c)
		got <- response{st, err}
	}); err != nil {
		return lease.Standing{}, err
	}
	a := <-got
	n.mu.Lock()
	a.st.Node.Durable = !n.young
	n.mu.Unlock()
	return a.st, a.err
}

func (n *node) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	got := make(chan []driver.Outcome, 1)
	if err := n.call(ctx, func(ctx context.Context, s driver.Store) { got <- s.Renew(ctx, refs) }); err != nil {
		out := make([]driver.Outcome, len(refs))
		for i := range out {
			out[i].Err = err
		}
		return out
	}
	return <-got
}

func (n *node) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	type response struct {
		st  lease.Standing
		err error
	}
	got := make(chan response, 1)
	if err := n.callLater(ctx, true, func(ctx context.Context, s driver.Store) {
		st, err := s.Leave(ctx, name, id, ticket, seal)
		got <- response{st, err}
	}); err != nil {
		return lease.Standing{}, err
	}
	a := <-got
	return a.st, a.err
}

func (n *node) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	type response struct {
		q   lease.Queue
		err error
	}
	got := make(chan response, 1)
	if err := n.call(ctx, func(ctx context.Context, s driver.Store) {
		q, err := s.Inspect(ctx, name)
		got <- response{q, err}
	}); err != nil {
		return lease.Queue{}, err
	}
	a := <-got
	return a.q, a.err
}

// holds returns the number of holders on the server, ignoring injected faults.
func (n *node) holds(t *testing.T, name string) int {
	t.Helper()
	n.mu.Lock()
	s := n.now
	n.mu.Unlock()
	q, err := s.Inspect(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	return len(q.Holders())
}

func cluster(n int) []*node {
	var nodes []*node
	for range n {
		nodes = append(nodes, newNode())
	}
	return nodes
}

// newQuorum returns one process's Store for the nodes.
func newQuorum(t *testing.T, nodes []*node) *quorum.Store {
	t.Helper()
	var members []quorum.Member
	for i, n := range nodes {
		members = append(members, quorum.Member{Name: string(rune('a' + i)), Store: n})
	}
	s, err := quorum.New(members, quorum.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func locker(t *testing.T, nodes []*node) *redlatch.Locker {
	t.Helper()
	l, err := redlatch.New(newQuorum(t, nodes), redlatch.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close(context.Background()) })
	return l
}
