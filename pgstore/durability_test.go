package pgstore

import (
	"context"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// A serialization failure can occur at commit, after the statement has sent its rows.
//
// Hazard: PostgreSQL returns rows and then rolls the renewal back.
// Safeguard: Rows of a failed statement are discarded.
func TestRolledBackRenewalIsRepeated(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	s := newStore(t, with(address, "default_transaction_isolation=serializable"), Options{})
	refs := []driver.Ref{acquire(t, s, "a").ref(3 * long), acquire(t, s, "b").ref(3 * long)}
	execute(t, address, `CREATE FUNCTION abort() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
		RAISE 'aborted' USING ERRCODE = 'serialization_failure'; END $$;
		CREATE CONSTRAINT TRIGGER abort AFTER UPDATE ON redlatch_locks INITIALLY DEFERRED FOR EACH ROW
		WHEN (current_setting('transaction_isolation') = 'serializable') EXECUTE PROCEDURE abort()`)
	for i, out := range s.Renew(t.Context(), refs) {
		q, err := s.Inspect(t.Context(), refs[i].Name)
		if err != nil || out.Err != nil {
			t.Fatal(err, out.Err)
		}
		if stored := q.Claims[0].Expires.Sub(q.Now); stored <= long {
			t.Errorf("Renew reported a lease of %v, but %v is stored", out.Lease, stored)
		}
	}
}

func TestReadsRetrySerializationFailures(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	acquire(t, newStore(t, address, Options{}), "n")
	execute(t, address, `CREATE FUNCTION abort() RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
		RAISE 'aborted' USING ERRCODE = 'serialization_failure'; END $$;
		ALTER TABLE redlatch_locks RENAME TO stored;
		CREATE VIEW redlatch_locks AS SELECT * FROM stored WHERE current_setting('transaction_isolation') <> 'serializable' OR abort()`)
	s := newStore(t, with(address, "default_transaction_isolation=serializable"), Options{})
	if q, err := s.Inspect(t.Context(), "n"); err != nil || !q.Used() {
		t.Errorf("Inspect = %v, %v; want the holder", q.Claims, err)
	}
	for _, err := range s.Names(t.Context(), "") {
		if err != nil {
			t.Errorf("Names: %v", err)
		}
	}
}

// cancelCommits runs f and cancels its commits once they have been stuck for slowCommit.
func cancelCommits(t *testing.T, admin *pgxpool.Pool, f func() error) (canceled int, err error) {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- f() }()
	servertest.Eventually(t, servertest.Patience, "the call to return", func() bool {
		canceled += count(t, admin, `SELECT count(pg_cancel_backend(pid)) FROM pg_stat_activity
			WHERE state = 'active' AND wait_event = 'SyncRep' AND clock_timestamp() - query_start > $1`, slowCommit*11/10)
		return len(done) > 0
	})
	return canceled, <-done
}

// requireUnreachableStandby makes the server's commits wait for a standby that does not exist. It returns
// a pool for cancelCommits. The table must have a row.
func requireUnreachableStandby(t *testing.T, server *servertest.PostgresServer) *pgxpool.Pool {
	t.Helper()
	server.Query("ALTER SYSTEM SET synchronous_standby_names = 'unreachable'")
	server.Query("SELECT pg_reload_conf()")
	admin := newPool(t, server.URL())
	servertest.Eventually(t, servertest.Patience, "commits to wait for the standby", func() bool {
		canceled, _ := cancelCommits(t, admin, func() error {
			_, err := admin.Exec(t.Context(), "UPDATE redlatch_locks SET at = at")
			return err
		})
		return canceled > 0
	})
	return admin
}

// Every call that reports a hold must wait for the standby, and must not report the hold if that
// wait is canceled.
func TestUnreplicatedCommitIsNotTrusted(t *testing.T) {
	t.Parallel()
	server := servertest.Postgres(t)
	address := with(server.URL(), "synchronous_commit=off&client_min_messages=error")
	calls := map[string]func(context.Context, *Store, testHold) error{
		"wait": func(ctx context.Context, s *Store, h testHold) error {
			_, err := s.Wait(ctx, h.name, h.claim.ID, 0)
			return err
		},
		"join": func(ctx context.Context, s *Store, h testHold) error {
			_, err := s.Join(ctx, lease.NewID(), h.claim)
			return err
		},
		"join in a group": func(ctx context.Context, s *Store, h testHold) error {
			original := s.combiner
			defer func() { s.combiner = original }()
			_, err := inGroupsOf(1, s).Join(ctx, lease.NewID(), h.claim)
			return err
		},
		"join that extends nothing": func(ctx context.Context, s *Store, h testHold) error {
			h.claim.TTL = minTTL
			_, err := s.Join(ctx, h.name, h.claim)
			return err
		},
		"renewal": func(ctx context.Context, s *Store, h testHold) error {
			return s.Renew(ctx, []driver.Ref{h.ref(2 * long)})[0].Err
		},
		"renewal that extends nothing": func(ctx context.Context, s *Store, h testHold) error {
			return s.Renew(ctx, []driver.Ref{h.ref(minTTL)})[0].Err
		},
	}
	h := acquire(t, newStore(t, address, Options{}), "n")
	admin := requireUnreachableStandby(t, server)
	for mode, o := range connectionModes {
		s := newStore(t, address, o)
		for name, call := range calls {
			if _, err := cancelCommits(t, admin, func() error { return call(t.Context(), s, h) }); err == nil {
				t.Errorf("%s: %s succeeded without the standby", mode, name)
			}
		}
	}
}

func TestReleaseSurvivesServerCrash(t *testing.T) {
	t.Parallel()
	server := servertest.Postgres(t)
	for name, s := range map[string]*Store{
		"alone":   newStore(t, server.URL(), Options{}),
		"grouped": inGroupsOf(1, newStore(t, server.URL(), Options{})),
	} {
		h := acquire(t, s, name)
		leave(t, s, h.name, h.claim, lease.Held)
		server.Kill()
		servertest.Eventually(t, servertest.Patience, "the server's remaining processes to exit", func() bool {
			_, err := s.Inspect(t.Context(), h.name)
			return err != nil
		})
		server.Restart()
		acquire(t, newStore(t, server.URL(), Options{}), h.name)
	}
}

// While an insert is in flight, a row with a higher ticket can be created and swept.
func TestDelayedInsertIsSkipped(t *testing.T) {
	t.Parallel()
	s := newStore(t, newSchema(t), Options{})
	earlier := acquire(t, s, "other")
	q, err := s.Inspect(t.Context(), earlier.name)
	if err != nil {
		t.Fatal(err)
	}
	r := free("n", q.Now.Add(-retention))
	if _, err := r.queue.Join(claim(long), r.now()); err != nil {
		t.Fatal(err)
	}
	if err := s.write(t.Context(), s.db, target{db: s.db, table: s.table.Load(), name: r.name}, r, writeAlone); !errors.Is(err, errConflict) {
		t.Fatalf("write = %v, want %v", err, errConflict)
	}
	acquire(t, s, "n")
}

// The first attempt may be visible but unreplicated, so the retry needs its own commit.
func TestRetriedSealRewritesRow(t *testing.T) {
	t.Parallel()
	s := newStore(t, newSchema(t), Options{})
	h := acquire(t, s, "n")
	var previous int64
	for attempt := range 2 {
		// With a ticket, the retry stores no tombstone and so changes nothing.
		if _, err := s.Leave(t.Context(), h.name, h.claim.ID, h.st.Ticket, lease.Seal{For: long, Value: "done"}); err != nil {
			t.Fatal(err)
		}
		version, err := collectOne(t.Context(), s.db, column[int64], "SELECT at FROM redlatch_locks")
		if err != nil || version <= previous {
			t.Fatalf("row version after attempt %d = %d, %v; want more than %d", attempt, version, err, previous)
		}
		previous = version
	}
}

// A driver can report success for a commit that it canceled when the context ended.
func TestRowsAreDiscardedAfterCancellation(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	db := &hookedDB{newStore(t, postgres.URL(), Options{}).db, func(string) error { cancel(); return nil }}
	if rows, err := collect(ctx, db, column[int64], "SELECT 1"); len(rows) > 0 || !errors.Is(err, context.Canceled) {
		t.Errorf("collect = %v, %v; want no rows and %v", rows, err, context.Canceled)
	}
}
