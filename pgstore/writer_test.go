package pgstore

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// gatedDB delays statements until open is closed.
type gatedDB struct {
	database

	open chan struct{}
}

func (g gatedDB) query(ctx context.Context, row func(scan) error, statement string, args ...any) error {
	select {
	case <-g.open:
		return g.database.query(ctx, row, statement, args...)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// pendingRequests returns the number of requests that wait for an update to start.
func pendingRequests(s *Store) (n int) {
	s.writers.mu.Lock()
	defer s.writers.mu.Unlock()
	for _, w := range s.writers.active {
		n += len(w.pending)
	}
	return n
}

func TestConcurrentJoinsShareUpdates(t *testing.T) {
	t.Parallel()
	const callers = 1000
	s := newStore(t, newSchema(t), Options{})
	s.sweeper.interval, s.writers.stallTimeout = never, long
	join(t, s, "n", reader(), lease.Held)
	join(t, s, "n", reader(), lease.Held) // marks the name as contended
	gate := gatedDB{s.db, make(chan struct{})}
	counted := &counter{database: gate}
	s.db = counted
	var all sync.WaitGroup
	joinReader := func() {
		if st, err := s.Join(t.Context(), "n", reader()); err != nil || st.State != lease.Held {
			t.Errorf("Join = %v, %v; want held", st.State, err)
		}
	}
	all.Go(joinReader)
	servertest.Eventually(t, servertest.Patience, "the first update", func() bool { return counted.statements.Load() == 1 })
	for range callers {
		all.Go(joinReader)
	}
	servertest.Eventually(t, servertest.Patience, "the calls to queue", func() bool { return pendingRequests(s) == callers })
	close(gate.open)
	all.Wait()
	if got, want := counted.statements.Load(), int64(2*(2+callers/maxRequests)); got != want {
		t.Errorf("%d readers took %d statements, want %d", callers, got, want)
	}
	servertest.Eventually(t, servertest.Patience, "the writer to exit", func() bool {
		s.writers.mu.Lock()
		defer s.writers.mu.Unlock()
		return len(s.writers.active) == 0
	})
}

func TestStalledUpdateDoesNotBlockTheNext(t *testing.T) {
	t.Parallel()
	s := newStore(t, newSchema(t), Options{})
	s.writers.stallTimeout = time.Millisecond
	h := acquire(t, s, "n")
	stalled, resume := make(chan struct{}), make(chan struct{})
	var call sync.WaitGroup
	call.Go(func() {
		s.submit(t.Context(), target{s.conns.Load().renew, s.table.Load(), h.name}, func(*record) (lease.Standing, error) {
			close(stalled)
			<-resume
			return lease.Standing{}, nil
		})
	})
	defer call.Wait()
	defer close(resume)
	<-stalled
	renew(t, s, h)
}

func newRequest(ctx context.Context, op operation) *request {
	return &request{ctx: ctx, ops: []operation{op}, done: make(chan struct{})}
}

func joinOp(c lease.Claim) operation {
	return func(r *record) (lease.Standing, error) { return r.queue.Join(c, r.now()) }
}

func wantHeld(t *testing.T, req *request) {
	t.Helper()
	if len(req.results) != 1 || req.results[0].State != lease.Held {
		t.Errorf("results = %v, %v; want held", req.results, req.err)
	}
}

func TestCanceledRequestDoesNotFailItsBatch(t *testing.T) {
	t.Parallel()
	s := newStore(t, newSchema(t), Options{})
	join(t, s, "n", reader(), lease.Held)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	batch := []*request{newRequest(canceled, joinOp(reader())), newRequest(t.Context(), joinOp(reader()))}
	s.runBatch(target{s.db, s.table.Load(), "n"}, new(writer), batch)
	wantHeld(t, batch[1])
}

func TestRejectedGrantDoesNotFailItsBatch(t *testing.T) {
	t.Parallel()
	s := newStore(t, postgres.URL(), Options{})
	broken, _ := acquireGuarded(t, s, permit(2))
	h := testHold{name: broken.name, claim: permit(2)}
	h.st = join(t, s, h.name, h.claim, lease.Held)
	if _, err := s.Leave(t.Context(), h.name, broken.claim.ID, 0, lease.Seal{For: long, Victim: broken.claim.ID, By: "ops"}); err != nil {
		t.Fatal(err)
	}
	leave(t, s, h.name, broken.claim, lease.Gone) // lifts the seal
	batch := []*request{newRequest(t.Context(), joinOp(permit(2))), newRequest(t.Context(), s.renewOp(h.ref(long)))}
	s.runBatch(target{s.db, s.table.Load(), h.name}, new(writer), batch)
	if !errors.Is(batch[0].err, errGuarded) {
		t.Errorf("join: %v, want %v", batch[0].err, errGuarded)
	}
	wantHeld(t, batch[1])
}
