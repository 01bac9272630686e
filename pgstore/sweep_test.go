package pgstore

import (
	"cmp"
	"context"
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
	if _, err := s.findTable(t.Context(), createIfMissing); err != nil {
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

func TestSweepDoesNotScanTheTableForEachPage(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	const live, pages = 20_000, 3
	execute(t, address, Schema+fmt.Sprintf(`INSERT INTO redlatch_locks
		SELECT i, 1, 1, CASE WHEN i <= %d THEN 1e18 ELSE 1 END, '', '' FROM generate_series(1, %d) AS i; ANALYZE redlatch_locks`, live, live+pages*sweepPage))
	s := newStore(t, address, Options{})
	if _, err := s.findTable(t.Context(), lookUpOnly); err != nil {
		t.Fatal(err)
	}
	tx := openTransaction(t, address, "SELECT") // its statistics are exact
	s.db = transactionDB{s.db, pgxQuerier{conn: tx}}
	if err := s.sweep(t.Context()); err != nil {
		t.Fatal(err)
	}
	var scanned, deleted int
	err := tx.QueryRow(t.Context(), "SELECT seq_tup_read, n_tup_del FROM pg_stat_xact_user_tables WHERE relid = 'redlatch_locks'::regclass").Scan(&scanned, &deleted)
	passes := 2
	if count(t, newPool(t, address), "SELECT current_setting('server_version_num')::int") < 14_00_00 {
		passes += pages // the server cannot start a scan at a position
	}
	if err != nil || deleted != pages*sweepPage || scanned > passes*live+deleted {
		t.Errorf("scanned %d rows and deleted %d, error %v; want at most %d passes and %d", scanned, deleted, err, passes, pages*sweepPage)
	}
}

// A transactionDB runs its statements in one transaction.
type transactionDB struct {
	database

	tx querier
}

func (d transactionDB) query(ctx context.Context, row func(scan) error, statement string, args ...any) error {
	return d.tx.query(ctx, row, statement, args...)
}

// The rows of the second partition precede the position at which the first page ends.
func TestSweepCoversEveryPartition(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	partitions := `ALTER TABLE redlatch_locks RENAME TO original;
		CREATE TABLE redlatch_locks (LIKE original INCLUDING ALL) PARTITION BY RANGE (name);
		CREATE TABLE digits PARTITION OF redlatch_locks FOR VALUES FROM ('0') TO ('a');
		CREATE TABLE letters PARTITION OF redlatch_locks DEFAULT;`
	if count(t, newPool(t, address), "SELECT current_setting('server_version_num')::int") < 11_00_00 {
		partitions = "CREATE TABLE letters () INHERITS (redlatch_locks);" // 10 cannot partition a primary key
	}
	execute(t, address, Schema+partitions+fmt.Sprintf(`
		INSERT INTO redlatch_locks SELECT i, 1, 1, 1, '', '' FROM generate_series(0, %d) AS i;
		INSERT INTO letters VALUES ('expired', 1, 1, 1, '', '')`, sweepPage))
	s := newStore(t, address, Options{})
	s.sweeper.interval, s.sweeper.finalTimeout = never, long
	acquire(t, s, "held")
	s.Close()
	if n := count(t, newPool(t, address), "SELECT count(*) FROM redlatch_locks"); n != 1 {
		t.Errorf("%d rows are left, want only the held one", n)
	}
}

func TestSweepNeedsNoAccessToRowPositions(t *testing.T) {
	t.Parallel()
	for setup, grant := range map[string]string{
		"view": `ALTER TABLE redlatch_locks RENAME TO stored; CREATE VIEW redlatch_locks AS SELECT *, xmin FROM stored;
			GRANT SELECT, INSERT, UPDATE, DELETE`,
		"column privileges": "GRANT SELECT (name, at, last, until, alone, queue, xmin), INSERT, UPDATE, DELETE",
	} {
		t.Run(setup, func(t *testing.T) {
			address := newDatabase(t)
			role := nameOf(t, address)
			execute(t, address, Schema+fmt.Sprintf(`INSERT INTO redlatch_locks SELECT i, 1, 1, 1, '', '' FROM generate_series(0, %d) AS i;
				CREATE ROLE %s LOGIN; %s ON redlatch_locks TO %[2]s`, sweepPage, role, grant))
			s := newStore(t, with(address, "user="+role), Options{})
			s.sweeper.interval = never
			acquire(t, s, "held")
			if err := s.sweep(t.Context()); err != nil {
				t.Fatal(err)
			}
			if n := count(t, newPool(t, address), "SELECT count(*) FROM redlatch_locks"); n != 1 {
				t.Errorf("%d rows are left, want only the held one", n)
			}
		})
	}
}

// blocksRead returns how many blocks of the table a sweep reads, and how many rows it deletes.
func blocksRead(t *testing.T, address string) (blocks, deleted int) {
	t.Helper()
	s := newStore(t, address, Options{})
	if _, err := s.findTable(t.Context(), lookUpOnly); err != nil {
		t.Fatal(err)
	}
	tx := openTransaction(t, address, "SELECT") // its statistics are exact
	s.db = transactionDB{s.db, pgxQuerier{conn: tx}}
	if err := s.sweep(t.Context()); err != nil {
		t.Fatal(err)
	}
	const statistics = "SELECT pg_stat_get_xact_blocks_fetched(t), pg_stat_get_xact_tuples_deleted(t) FROM CAST('redlatch_locks' AS regclass) AS t"
	if err := cmp.Or(tx.QueryRow(t.Context(), statistics).Scan(&blocks, &deleted), tx.Rollback(t.Context())); err != nil {
		t.Fatal(err)
	}
	return blocks, deleted
}

func TestSweepOfALargeTableDependsOnWhatItDeletes(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	const rows = 35_000 // about ten in each block
	execute(t, address, Schema+fmt.Sprintf(`ALTER TABLE redlatch_locks SET (fillfactor = 10, autovacuum_enabled = off);
		INSERT INTO redlatch_locks SELECT i, 1, 1, 1e18, '', '' FROM generate_series(1, %d) AS i`, rows))
	pool := newPool(t, address)
	size := count(t, pool, "SELECT pg_relation_size('redlatch_locks') / 8192")
	limit := size / 2
	if count(t, pool, "SELECT current_setting('server_version_num')::int") < 14_00_00 {
		limit = size // the server cannot scan a range of positions
	}
	if blocks, _ := blocksRead(t, address); blocks > limit {
		t.Errorf("with nothing to delete, the sweep read %d of %d blocks", blocks, size)
	}
	execute(t, address, "UPDATE redlatch_locks SET until = 1 WHERE name::int % 5 = 0")
	if _, deleted := blocksRead(t, address); deleted != rows/5 {
		t.Errorf("the sweep deleted %d rows, want %d", deleted, rows/5)
	}
}
