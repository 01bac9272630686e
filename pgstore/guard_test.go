package pgstore

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// testHold implements Hold.
type testHold struct {
	name  string
	claim lease.Claim
	st    lease.Standing
}

func (g testHold) StoreName() string { return g.name }
func (g testHold) token() lease.Token {
	return lease.Token{ID: g.claim.ID, Ticket: g.st.Ticket, Owner: g.claim.Owner}
}
func (g testHold) Token() string { return g.token().String() }

func (g testHold) ref(ttl time.Duration) driver.Ref {
	return driver.Ref{Name: g.name, Token: g.token(), TTL: ttl}
}

// transaction is an application transaction of either driver.
type transaction struct {
	guard  func(Hold) error
	exec   func(string) error
	commit func() error
}

// transactions returns, for each driver, a function that begins a transaction.
func transactions(t *testing.T) map[string]func() transaction {
	pool := newPool(t, postgres.URL())
	db, err := sql.Open("pgx", postgres.URL())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return map[string]func() transaction{
		"pgx": func() transaction {
			tx, err := pool.Begin(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = tx.Rollback(context.Background()) })
			return transaction{
				func(h Hold) error { return Guard(t.Context(), tx, h) },
				func(s string) error { _, err := tx.Exec(t.Context(), s); return err },
				func() error { return tx.Commit(t.Context()) },
			}
		},
		"sql": func() transaction {
			tx, err := db.BeginTx(t.Context(), nil)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = tx.Rollback() })
			return transaction{
				func(h Hold) error { return GuardSQL(t.Context(), tx, h) },
				func(s string) error { _, err := tx.ExecContext(t.Context(), s); return err },
				tx.Commit,
			}
		},
	}
}

// guarded acquires a lock for at least ttl and opens a guarded transaction.
func guarded(t *testing.T, s *Store, name string, ttl time.Duration, begin func() transaction) (testHold, transaction) {
	t.Helper()
	for {
		began := time.Now()
		h := testHold{name: name, claim: claim(ttl)}
		h.st = join(t, s, name, h.claim, lease.Held)
		tx := begin()
		err := tx.guard(h)
		if err == nil {
			return h, tx
		}
		mayHaveExpired := time.Since(began) >= ttl/2 // allows for rounding by the server
		if !errors.Is(err, lease.ErrLost) || !mayHaveExpired {
			t.Fatal(err)
		}
		ttl *= 2 // the lease expired because the machine stalled
		if err := tx.commit(); err != nil {
			t.Fatal(err)
		}
	}
}

// The holder stalls in its transaction for several TTLs without renewing.
func TestTheNextHolderWaitsForAGuardedTransaction(t *testing.T) {
	t.Parallel()
	for api, begin := range transactions(t) {
		t.Run(api, func(t *testing.T) {
			a, b := newStore(t, postgres.URL(), Options{}), newStore(t, postgres.URL(), Options{})
			name := t.Name()
			table := "work_" + api
			postgres.Query("CREATE TABLE " + table + " (n int)")
			_, tx := guarded(t, a, name, 200*time.Millisecond, begin)
			if err := tx.exec("INSERT INTO " + table + " VALUES (1)"); err != nil {
				t.Fatal(err)
			}
			next := claim(long)
			waits := join(t, b, name, next, lease.Waiting)
			noWait := claim(long)
			noWait.NoWait = true
			for until := time.Now().Add(time.Second); time.Now().Before(until); {
				if st := join(t, b, name, noWait, lease.Busy); st.Holder == nil {
					t.Error("the busy response does not name the holder")
				}
			}
			done := make(chan string)
			go func() {
				defer close(done)
				awaitGrant(t, b, name, next, waits)
				done <- postgres.Query("SELECT count(*) FROM " + table)
			}()
			select {
			case <-done:
				t.Fatal("the next holder acquired the lock before the transaction ended")
			case <-time.After(300 * time.Millisecond):
			}
			if err := tx.commit(); err != nil {
				t.Fatal(err)
			}
			if rows := <-done; rows != "1" {
				t.Errorf("the next holder sees %s rows from the previous holder, want 1", rows)
			}
		})
	}
}

func TestRenewalsContinueDuringGuardedTransaction(t *testing.T) {
	t.Parallel()
	for api, begin := range transactions(t) {
		t.Run(api, func(t *testing.T) {
			s := newStore(t, postgres.URL(), Options{})
			h, _ := guarded(t, s, t.Name(), long, begin)
			join(t, s, t.Name(), claim(long), lease.Waiting) // waiters can still join
			for i := range 3 {
				ttl := time.Duration(i+2) * long
				out := s.Renew(t.Context(), []driver.Ref{{Name: h.name, Token: h.token(), TTL: ttl}})[0]
				if out.Err != nil || out.State != lease.Held || out.Lease < ttl-long/2 {
					t.Errorf("renewed for %v: %v for %v, error %v", ttl, out.State, out.Lease, out.Err)
				}
			}
		})
	}
}

// A deferred Unlock can run before a deferred Rollback.
func TestGuardOutlastsRelease(t *testing.T) {
	t.Parallel()
	for api, begin := range transactions(t) {
		for _, waited := range []bool{false, true} {
			t.Run(api, func(t *testing.T) {
				s := newStore(t, postgres.URL(), Options{})
				h, tx := guarded(t, s, t.Name(), long, begin)
				next := claim(long)
				if waited {
					join(t, s, h.name, next, lease.Waiting)
				}
				leave(t, s, h.name, h.claim, lease.Held)
				st := join(t, s, h.name, next, lease.Waiting)
				if err := tx.commit(); err != nil {
					t.Fatal(err)
				}
				awaitGrant(t, s, h.name, next, st)
			})
		}
	}
}

// The holder acknowledges the break while its transaction is still open.
func TestGuardOutlastsBreak(t *testing.T) {
	t.Parallel()
	for api, begin := range transactions(t) {
		t.Run(api, func(t *testing.T) {
			s := newStore(t, postgres.URL(), Options{})
			h, tx := guarded(t, s, t.Name(), long, begin)
			broken := lease.Seal{For: long, Victim: h.claim.ID, By: "ops"}
			if st, err := s.Leave(t.Context(), h.name, h.claim.ID, 0, broken); err != nil || st.State != lease.Held {
				t.Fatalf("broken: %v (%v)", st.State, err)
			}
			leave(t, s, h.name, h.claim, lease.Gone)
			next := claim(long)
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			defer cancel()
			if st, err := s.Join(ctx, h.name, next); err == nil && st.State == lease.Held {
				t.Error("the next holder acquired the lock before the transaction ended")
			}
			if err := tx.commit(); err != nil {
				t.Fatal(err)
			}
			st, err := s.Join(t.Context(), h.name, next)
			if err != nil {
				t.Fatal(err)
			}
			awaitGrant(t, s, h.name, next, st)
		})
	}
}

// A write that does not check for guarded transactions leaves the row non-empty, so that the next
// claim checks.
func TestOnlyRemovingHolderEmptiesRow(t *testing.T) {
	t.Parallel()
	now := time.Now()
	at, id := now.Add(-time.Hour).UnixMicro(), lease.NewID()
	for text, want := range map[string]string{
		`{"form":1,"left":{"` + id + `":1}}`:                                                    `{"form":1}`,
		`{"form":1,"claims":[{"id":"` + id + `","owner":".","ttl":1,"granted":0,"expires":1}]}`: "",
	} {
		r, err := parse("n", now.UnixMicro(), at, uint64(at), text)
		if err != nil {
			t.Fatal(err)
		}
		r.queue.Advance(r.now())
		if c, changed := r.changed(); !changed || c.Queue != want {
			t.Errorf("after expiry, %s is encoded as %q, want %q", text, c.Queue, want)
		}
	}
}

// markable is a Hold that records a call to MarkLost.
type markable struct {
	Hold

	lost bool
}

func (m *markable) MarkLost() { m.lost = true }

func TestGuardRejectsLostHold(t *testing.T) {
	t.Parallel()
	s := newStore(t, postgres.URL(), Options{})
	join(t, s, t.Name(), claim(long), lease.Held) // creates the table
	for api, begin := range transactions(t) {
		h := testHold{name: t.Name() + api, claim: claim(long)}
		wantRejected := func(when string) {
			t.Helper()
			tx := begin()
			m := &markable{Hold: h}
			if err := tx.guard(m); !errors.Is(err, lease.ErrLost) || !strings.Contains(err.Error(), "roll") || !m.lost {
				t.Errorf("%s: %v, marked as lost: %t; want lease.ErrLost with advice to roll back", when, err, m.lost)
			}
			_ = tx.commit()
		}
		wantRejected("a name that was never used")
		h.st = join(t, s, h.name, h.claim, lease.Held)
		leave(t, s, h.name, h.claim, lease.Held)
		wantRejected("after the release")
		next := claim(long)
		join(t, s, h.name, next, lease.Held)
		wantRejected("held by another claim")
		h.claim, h.st.Ticket = next, h.st.Ticket-1
		wantRejected("with an older ticket")
	}
}

// The transaction's snapshot predates the next holder.
func TestGuardRejectsStaleSnapshot(t *testing.T) {
	t.Parallel()
	s, pool := newStore(t, postgres.URL(), Options{}), newPool(t, postgres.URL())
	h := testHold{name: t.Name(), claim: claim(long)}
	h.st = join(t, s, h.name, h.claim, lease.Held)
	for _, waits := range []bool{false, true} {
		tx, err := pool.BeginTx(t.Context(), pgx.TxOptions{IsoLevel: pgx.RepeatableRead})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := tx.Exec(t.Context(), "SELECT count(*) FROM redlatch_locks"); err != nil {
			t.Fatal(err)
		}
		next := claim(long)
		if waits {
			join(t, s, h.name, next, lease.Waiting)
		}
		leave(t, s, h.name, h.claim, lease.Held)
		st := join(t, s, h.name, next, lease.Held)
		if err := Guard(t.Context(), tx, h); err == nil {
			t.Errorf("Guard accepted a released hold (with a waiter: %v)", waits)
		}
		_ = tx.Rollback(t.Context())
		h.claim, h.st = next, st
	}
}
