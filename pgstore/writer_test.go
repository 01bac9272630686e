package pgstore

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/servertest"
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
	s.sweeper.interval, s.writers.stallTimeout = 1000*time.Hour, long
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
