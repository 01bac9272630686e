package pgstore

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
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

func TestConcurrentJoinsShareUpdates(t *testing.T) {
	t.Parallel()
	const callers = 250 // no more joins proceed at a time
	s := newStore(t, newSchema(t), Options{})
	s.sweeper.interval, s.writer = never, s.newWriter(long)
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
	servertest.Eventually(t, servertest.Patience, "the calls to queue", func() bool { return s.writer.Pending() == callers })
	close(gate.open)
	all.Wait()
	if got, want := counted.statements.Load(), int64(2*(2+callers/maxRequests)); got != want {
		t.Errorf("%d readers took %d statements, want %d", callers, got, want)
	}
}

func TestCrowdOnAFreeNameUsesTwoConnections(t *testing.T) {
	t.Parallel()
	const crowd = 300 // more than the turns
	for _, mode := range []lease.Mode{lease.Exclusive, lease.Shared} {
		s := newStore(t, newSchema(t), Options{})
		s.sweeper.interval, s.writer = never, s.newWriter(long)
		if _, err := s.findTable(t.Context(), createIfMissing); err != nil {
			t.Fatal(err)
		}
		gate := gatedDB{s.db, make(chan struct{})}
		counted := &counter{database: gate}
		s.db = counted
		var all sync.WaitGroup
		t.Cleanup(all.Wait)
		var holders atomic.Int64
		try := func() {
			st, err := s.Join(t.Context(), "n", lease.Claim{ID: lease.NewID(), TTL: long, Mode: mode, NoWait: true})
			if err != nil {
				t.Errorf("Join returned %v", err)
			}
			if st.State == lease.Held {
				holders.Add(1)
			}
		}
		const inFlight = 2 // the statement for a free lock, and one update
		for n := range int64(inFlight) {
			all.Go(try)
			servertest.Eventually(t, servertest.Patience, "a statement", func() bool { return counted.statements.Load() == n+1 })
		}
		for range crowd - inFlight {
			all.Go(try)
		}
		servertest.Eventually(t, servertest.Patience, "the calls to queue", func() bool { return s.writer.Pending() == crowd-inFlight })
		close(gate.open)
		all.Wait()
		if got, want := holders.Load(), map[lease.Mode]int64{lease.Exclusive: 1, lease.Shared: crowd}[mode]; got != want {
			t.Errorf("%d %v claims hold the lock, want %d", got, mode, want)
		}
	}
}

func TestStalledUpdateDoesNotBlockTheNext(t *testing.T) {
	t.Parallel()
	s := newStore(t, newSchema(t), Options{})
	s.writer = s.newWriter(time.Millisecond)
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

// expiring is a context whose deadline passes when it is canceled.
type expiring struct{ context.Context }

func (c expiring) Err() error {
	if c.Context.Err() != nil {
		return context.DeadlineExceeded
	}
	return nil
}

func TestHungUpdateAfterSuccessfulOneIsAnOutage(t *testing.T) {
	t.Parallel()
	s := newStore(t, newSchema(t), Options{})
	s.writer = s.newWriter(long)
	h := acquire(t, s, "n")
	row := target{s.db, s.table.Load(), h.name}
	started, resume := make(chan struct{}), make(chan struct{})
	defer close(resume)
	block := func(*record) (lease.Standing, error) {
		started <- struct{}{}
		<-resume
		return lease.Standing{}, nil
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	calls.Go(func() { s.submit(t.Context(), row, block) })
	<-started
	ctx, expire := context.WithCancel(t.Context())
	defer expire()
	calls.Go(func() {
		if err := s.submit(expiring{ctx}, row, block)[0].Err; !driver.Outage(err) {
			t.Errorf("error %v (crowded: %v), want an outage", err, driver.Crowded(err))
		}
	})
	servertest.Eventually(t, servertest.Patience, "the second call to queue", func() bool { return s.writer.Pending() == 1 })
	resume <- struct{}{}
	<-started
}

func newRequest(ctx context.Context, op operation) *request {
	return &request{ctx: ctx, ops: []operation{op}}
}

func joinOp(c lease.Claim) operation {
	return func(r *record) (lease.Standing, error) { return r.queue.Join(c, r.now()) }
}

// runBatch runs the requests as one batch, whose last request must be granted.
func runBatch(t *testing.T, s *Store, name string, reqs ...*request) [][]result {
	t.Helper()
	all, err := s.runBatch(t.Context(), target{s.db, s.table.Load(), name}, reqs)
	if err != nil || len(all) != len(reqs) || all[len(all)-1][0].State != lease.Held {
		t.Fatalf("results = %v, %v; want the last one held", all, err)
	}
	return all
}

func TestCanceledRequestDoesNotFailItsBatch(t *testing.T) {
	t.Parallel()
	s := newStore(t, newSchema(t), Options{})
	join(t, s, "n", reader(), lease.Held)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	runBatch(t, s, "n", newRequest(canceled, joinOp(reader())), newRequest(t.Context(), joinOp(reader())))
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
	all := runBatch(t, s, h.name, newRequest(t.Context(), joinOp(permit(2))), newRequest(t.Context(), s.renewOp(h.ref(long))))
	if err := all[0][0].Err; !errors.Is(err, errGuarded) {
		t.Errorf("join: %v, want %v", err, errGuarded)
	}
}
