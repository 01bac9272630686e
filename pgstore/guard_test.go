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

// grip is a hold as a guard sees it.
type grip struct {
	name  string
	claim lease.Claim
	st    lease.Standing
}

func (g grip) StoreName() string { return g.name }
func (g grip) token() lease.Token {
	return lease.Token{ID: g.claim.ID, Ticket: g.st.Ticket, Owner: g.claim.Owner}
}
func (g grip) Token() string { return g.token().String() }

func (g grip) ref(ttl time.Duration) driver.Ref {
	return driver.Ref{Name: g.name, Token: g.token(), TTL: ttl}
}

// transaction is one of the user's, in which a guard stands.
type transaction struct {
	guard  func(Hold) error
	exec   func(string) error
	commit func() error
}

// transactions begin one in each way.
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

// guarded is a lock with a transaction in it, whose lease lasts for ttl.
func guarded(t *testing.T, s *Store, name string, ttl time.Duration, begin func() transaction) (grip, transaction) {
	t.Helper()
	for {
		h := grip{name: name, claim: claim(ttl)}
		h.st = join(t, s, name, h.claim, lease.Held)
		tx := begin()
		err := tx.guard(h)
		if err == nil {
			return h, tx
		}
		if !errors.Is(err, lease.ErrLost) {
			t.Fatal(err)
		}
		ttl *= 2 // the machine stood still
		if err := tx.commit(); err != nil {
			t.Fatal(err)
		}
	}
}

// The holder stands still within its transaction: the lease is not renewed, which ends several times over.
func TestTheNextHolderWaitsForAGuardedTransaction(t *testing.T) {
	t.Parallel()
	for how, begin := range transactions(t) {
		t.Run(how, func(t *testing.T) {
			a, b := newStore(t, postgres.URL(), Options{}), newStore(t, postgres.URL(), Options{})
			name := t.Name()
			table := "work_" + how
			postgres.Query("CREATE TABLE " + table + " (n int)")
			_, tx := guarded(t, a, name, 200*time.Millisecond, begin)
			if err := tx.exec("INSERT INTO " + table + " VALUES (1)"); err != nil {
				t.Fatal(err)
			}
			next := claim(long)
			waits := join(t, b, name, next, lease.Waiting)
			hasty := claim(long)
			hasty.NoWait = true
			for until := time.Now().Add(time.Second); time.Now().Before(until); {
				if st := join(t, b, name, hasty, lease.Busy); st.Holder == nil {
					t.Error("the lock is busy, and no holder is named")
				}
			}
			done := make(chan string)
			go func() {
				defer close(done)
				gets(t, b, name, next, waits)
				done <- postgres.Query("SELECT count(*) FROM " + table)
			}()
			select {
			case <-done:
				t.Fatal("the next holder has the lock before the transaction has ended")
			case <-time.After(300 * time.Millisecond):
			}
			if err := tx.commit(); err != nil {
				t.Fatal(err)
			}
			if rows := <-done; rows != "1" {
				t.Errorf("the next holder sees %s rows of its predecessor, want 1", rows)
			}
		})
	}
}

func TestRenewalsGoOnBesideAGuardedTransaction(t *testing.T) {
	t.Parallel()
	for how, begin := range transactions(t) {
		t.Run(how, func(t *testing.T) {
			s := newStore(t, postgres.URL(), Options{})
			h, _ := guarded(t, s, t.Name(), long, begin)
			join(t, s, t.Name(), claim(long), lease.Waiting) // nor is the queue closed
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

// A deferred Unlock can come before a deferred Rollback.
func TestAReleaseBeforeTheCommitLetsNobodyIn(t *testing.T) {
	t.Parallel()
	for how, begin := range transactions(t) {
		for _, waited := range []bool{false, true} {
			t.Run(how, func(t *testing.T) {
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
				gets(t, s, h.name, next, st)
			})
		}
	}
}

// A hold is broken within its transaction, and the process of it says that it knows.
func TestABrokenHoldersTransactionIsWaitedFor(t *testing.T) {
	t.Parallel()
	for how, begin := range transactions(t) {
		t.Run(how, func(t *testing.T) {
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
				t.Error("the next holder has the lock before the transaction has ended")
			}
			if err := tx.commit(); err != nil {
				t.Fatal(err)
			}
			st, err := s.Join(t.Context(), h.name, next)
			if err != nil {
				t.Fatal(err)
			}
			gets(t, s, h.name, next, st)
		})
	}
}

// The row of a name that was freed without a look at guarded transactions is not empty: the next claim looks.
func TestOnlyAReleaseEmptiesARow(t *testing.T) {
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
			t.Errorf("what is over in %s becomes %q, want %q", text, c.Queue, want)
		}
	}
}

func TestAGuardRefusesWhoHasLostTheLock(t *testing.T) {
	t.Parallel()
	s := newStore(t, postgres.URL(), Options{})
	for how, begin := range transactions(t) {
		h := grip{name: t.Name() + how, claim: claim(long)}
		refused := func(when string) {
			t.Helper()
			tx := begin()
			if err := tx.guard(h); !errors.Is(err, lease.ErrLost) || !strings.Contains(err.Error(), "roll") {
				t.Errorf("%s: %v, want lease.ErrLost and what to do", when, err)
			}
			_ = tx.commit()
		}
		refused("a name that was never used")
		h.st = join(t, s, h.name, h.claim, lease.Held)
		leave(t, s, h.name, h.claim, lease.Held)
		refused("after the release")
		next := claim(long)
		join(t, s, h.name, next, lease.Held)
		refused("when another one has it")
		h.claim, h.st.Ticket = next, h.st.Ticket-1
		refused("with an older ticket")
	}
}

// The transaction's view of the database is older than the next holder, and its guard must not believe it.
func TestAGuardDoesNotBelieveAnOldSnapshot(t *testing.T) {
	t.Parallel()
	s, pool := newStore(t, postgres.URL(), Options{}), newPool(t, postgres.URL())
	h := grip{name: t.Name(), claim: claim(long)}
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
			t.Errorf("the guard lets a hold write that was released (another one waited: %v)", waits)
		}
		_ = tx.Rollback(t.Context())
		h.claim, h.st = next, st
	}
}
