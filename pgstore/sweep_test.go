package pgstore

import (
	"fmt"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

func TestCloseSweepsAllExpiredRows(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	execute(t, address, Schema+fmt.Sprintf("INSERT INTO redlatch_locks SELECT i, 1, 1, 1, '', '' FROM generate_series(0, %d) AS i", 2*sweepPage))
	s := newStore(t, address, Options{})
	s.sweeper.interval, s.sweeper.finalTimeout = never, long
	acquire(t, s, "held")
	s.Close()
	if n := count(t, newPool(t, address), "SELECT count(*) FROM redlatch_locks"); n != 1 {
		t.Errorf("%d rows are left, want only the held one", n)
	}
}

// once.Mark acquires locks and never releases them.
func TestUnreleasedRowsAreSwept(t *testing.T) {
	t.Parallel()
	pool := newPool(t, newSchema(t))
	s := storeOn(t, pool, Options{})
	s.sweeper.interval = 50 * time.Millisecond
	acquire(t, s, "n")
	if _, err := pool.Exec(t.Context(), "UPDATE redlatch_locks SET at = 1, last = 1, until = 1"); err != nil {
		t.Fatal(err)
	}
	servertest.Eventually(t, servertest.Patience, "the row to be deleted", func() bool {
		return count(t, pool, "SELECT count(*) FROM redlatch_locks") == 0
	})
}

func TestSweeperStopsAndRestarts(t *testing.T) {
	t.Parallel()
	pool := newPool(t, newSchema(t))
	s := storeOn(t, pool, Options{})
	s.sweeper.interval = 10 * time.Millisecond
	if _, err := s.findTable(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if _, err := pool.Exec(t.Context(), "INSERT INTO redlatch_locks VALUES ('expired', 1, 1, 1, '', '')"); err != nil {
			t.Fatal(err)
		}
		join(t, s, lease.NewID(), claim(minTTL), lease.Held)
		servertest.Eventually(t, servertest.Patience, "the sweeper to stop", func() bool {
			s.sweeper.mu.Lock()
			defer s.sweeper.mu.Unlock()
			return !s.sweeper.running
		})
		if count(t, pool, "SELECT count(*) FROM redlatch_locks WHERE name = 'expired'") != 0 {
			t.Fatal("the expired row is left")
		}
	}
}
