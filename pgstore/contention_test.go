package pgstore

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

func TestStatementIsRepeatedAfterServerTimeout(t *testing.T) {
	t.Parallel()
	for _, condition := range []string{"lock_not_available", "query_canceled"} {
		t.Run(condition, func(t *testing.T) {
			address := newSchema(t)
			// A real timeout would also end other statements on a slow machine.
			execute(t, address, Schema+fmt.Sprintf(`CREATE SEQUENCE writes;
				CREATE FUNCTION time_out() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
				IF nextval('writes') <= 2 THEN RAISE %s; END IF; RETURN NEW; END $$;
				CREATE TRIGGER time_out BEFORE INSERT ON redlatch_locks FOR EACH ROW EXECUTE PROCEDURE time_out()`, condition))
			s := newStore(t, address, Options{})
			servertest.RetryIfSlow(t, lease.CallTimeout, func() error {
				_, err := s.Join(t.Context(), "n", claim(long))
				return err
			})
			join(t, s, "n", claim(long), lease.Waiting)
		})
	}
}

func TestLockTimeoutIsLiftedOnlyForTheUpdate(t *testing.T) {
	t.Parallel()
	s := newStore(t, with(newSchema(t), "lock_timeout=1h"), Options{SingleConnection: true})
	h := acquire(t, s, "n")
	row := target{s.db, s.table.Load(), h.name}
	var lifted string
	err := s.retryAfter(t.Context(), s.db, optimisticAttempts, func(q querier, _ bool) (err error) {
		if err := q.query(t.Context(), ignore, row.table.lock, row.lockArgs(false)...); err != nil {
			return err
		}
		lifted, err = collectOne(t.Context(), q, column[string], "SHOW lock_timeout")
		return err
	})
	if err != nil || lifted != "0" {
		t.Errorf("lock_timeout in the update = %q, %v; want 0", lifted, err)
	}
	if got, err := collectOne(t.Context(), s.db, column[string], "SHOW lock_timeout"); err != nil || got != "1h" {
		t.Errorf("lock_timeout after the update = %q, %v; want 1h", got, err)
	}
}

// An update reads one version of the row twice and then waits for it. The other calls cannot get
// the only connection. If nobody has committed for a long time, the server may be unable to.
func TestTimeoutsBehindALockedRowAreBusyOnlyAfterARecentCommit(t *testing.T) {
	t.Parallel()
	for lastCommit, wantBusy := range map[string]bool{nowSQL: true, nowSQL + " - 11000000": false} {
		servertest.RetryIfSlow(t, busyPeriod, func() error {
			application := lease.NewID()
			address := with(newSchema(t), "application_name="+application)
			s, pool := newStore(t, address, Options{SingleConnection: true}), newPool(t, address)
			h := acquire(t, s, "n")
			execute(t, address, "UPDATE redlatch_locks SET at = "+lastCommit)
			tx, err := pool.Begin(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = tx.Rollback(t.Context()) }()
			if _, err := tx.Exec(t.Context(), "SELECT FROM redlatch_locks FOR UPDATE"); err != nil {
				t.Fatal(err)
			}
			ctx, expire := context.WithCancel(t.Context())
			defer expire()
			row := target{s.db, s.table.Load(), h.name}
			updated := make(chan error, 1)
			go func() { updated <- s.submit(expiring{ctx}, row, joinOp(claim(long)))[0].Err }()
			servertest.Eventually(t, servertest.Patience, "the update to block", func() bool {
				return count(t, pool, "SELECT count(*) FROM pg_stat_activity WHERE application_name = $1 AND wait_event_type = 'Lock'", application) == 1
			})
			brief, cancel := context.WithTimeout(t.Context(), minTTL)
			defer cancel()
			behind, _ := s.joinFree(brief, row.table, "other", claim(long), new(atomic.Int32))
			expire()
			for call, err := range map[string]error{"the update": <-updated, "a join of another name": behind.Err} {
				if driver.Crowded(err) != wantBusy || driver.Outage(err) == wantBusy {
					return fmt.Errorf("%s: busy = %t, want %t: %w", call, driver.Crowded(err), wantBusy, err)
				}
			}
			return nil
		})
	}
}
