package pgstore

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// Hazard: Waiters keep a PostgreSQL holder from renewing.
// Safeguard: At most one waiter is ahead of it for the row lock.
func TestHolderPrecedesQueuedWaiters(t *testing.T) {
	t.Parallel()
	const waiters = 10
	address := with(newSchema(t), "application_name=crowd")
	s, pool := newStore(t, address, Options{}), newPool(t, address)
	h := acquire(t, s, "n")
	awaitBlocked := func(n int) {
		servertest.Eventually(t, servertest.Patience, "the updates to block", func() bool {
			return count(t, pool, "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'crowd' AND wait_event_type = 'Lock'") == n
		})
	}
	var work sync.WaitGroup
	defer work.Wait()
	tx, err := pool.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	unlockRow := func() { _ = tx.Rollback(t.Context()) } // fails only if it is repeated
	defer unlockRow()
	if _, err := tx.Exec(t.Context(), "SELECT FROM redlatch_locks FOR UPDATE"); err != nil {
		t.Fatal(err)
	}
	for range waiters {
		waiter := newStore(t, address, Options{SingleConnection: true})
		work.Go(func() {
			if res := waiter.submit(t.Context(), target{waiter.db, s.table.Load(), h.name}, joinOp(claim(long)))[0]; res.State != lease.Waiting {
				t.Errorf("a waiter got %v, %v", res.State, res.Err)
			}
		})
	}
	awaitBlocked(waiters)
	var joined []int // the number of waiters that each attempt at the renewal finds
	work.Go(func() {
		s.submit(t.Context(), target{s.db, s.table.Load(), h.name}, func(r *record) (lease.Standing, error) {
			joined = append(joined, len(r.queue.Waiters()))
			return s.renewOp(h.ref(long))(r)
		})
	})
	awaitBlocked(waiters + 1)
	unlockRow()
	work.Wait()
	if n := joined[optimisticAttempts]; n > 1 {
		t.Errorf("%d waiters locked the row before the holder, want at most 1", n)
	}
}

// A distant holder has no time for two conflicts in every renewal.
func TestHolderKeepsLockingACrowdedRow(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	s, other, pool := newStore(t, address, Options{}), newStore(t, address, Options{}), newPool(t, address)
	h, waiter := acquire(t, s, "n"), claim(long)
	renewalLocksRow := func(conflicts int) (locked bool) {
		s.submit(t.Context(), target{s.conns.Load().renew, s.table.Load(), h.name}, func(r *record) (lease.Standing, error) {
			if conflicts > 0 {
				conflicts--
				join(t, other, h.name, waiter, lease.Waiting)
			}
			locked = count(t, pool, "SELECT count(*) FROM (SELECT FROM redlatch_locks FOR UPDATE SKIP LOCKED) AS unlocked") == 0
			return s.renewOp(h.ref(long))(r)
		})
		return locked
	}
	if !renewalLocksRow(optimisticAttempts) || !renewalLocksRow(0) {
		t.Error("a renewal after repeated conflicts did not lock the row")
	}
	leave(t, other, h.name, waiter, lease.Waiting)
	renew(t, s, h)
	if renewalLocksRow(0) {
		t.Error("a renewal locked a row without waiters")
	}
}

func TestDistantWriterJoinsABusyName(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	link := servertest.NewLink(t, postgres.Addr(), 25*time.Millisecond)
	far := newStore(t, strings.Replace(address, postgres.Addr(), link.Addr(), 1), Options{})

	ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	for range 2 {
		near, c := newStore(t, address, Options{}), reader()
		join(t, near, "n", c, lease.Held)
		work.Go(func() {
			for ctx.Err() == nil {
				if st, err := near.Join(ctx, "n", c); ctx.Err() == nil && (err != nil || st.State != lease.Held) {
					t.Errorf("a reader got %v, %v", st.State, err)
				}
			}
		})
	}
	if st, err := far.Join(ctx, "n", claim(long)); err != nil || st.State != lease.Waiting {
		t.Errorf("the writer got %v, %v", st.State, err)
	}
}

func TestRowIsLockedWithoutPrivilegeOnAdvisoryLocks(t *testing.T) {
	t.Parallel()
	address := newDatabase(t)
	execute(t, address, Schema+`; CREATE ROLE no_advisory LOGIN; GRANT ALL ON redlatch_locks TO no_advisory;
		REVOKE EXECUTE ON FUNCTION pg_advisory_xact_lock(bigint) FROM PUBLIC`)
	s := newStore(t, with(address, "user=no_advisory"), Options{})
	h := acquire(t, s, "n")
	attempts, joinWaiter := 0, joinOp(claim(long))
	res := s.submit(t.Context(), target{s.db, s.table.Load(), h.name}, func(r *record) (lease.Standing, error) {
		attempts++
		if attempts <= optimisticAttempts {
			renew(t, s, h) // causes a conflict
		}
		return joinWaiter(r)
	})[0]
	if res.Err != nil || res.State != lease.Waiting {
		t.Errorf("the waiter got %v, %v", res.State, res.Err)
	}
}

// An outage would let a waiter fall back and run beside the holder.
func TestTimeoutBehindOtherWritersIsNotAnOutage(t *testing.T) {
	t.Parallel()
	s := newStore(t, newSchema(t), Options{})
	h := acquire(t, s, "n")
	ctx, expire := context.WithCancel(t.Context())
	defer expire()
	attempts, joinWaiter := 0, joinOp(claim(long))
	timedOut := make(chan struct{})
	defer close(timedOut)
	err := s.submit(expiring{ctx}, target{s.db, s.table.Load(), h.name}, func(r *record) (lease.Standing, error) {
		attempts++
		if attempts <= optimisticAttempts {
			renew(t, s, h) // causes a conflict
		} else {
			expire()
			<-timedOut
		}
		return joinWaiter(r)
	})[0].Err
	if !driver.Crowded(err) || !strings.Contains(err.Error(), "other clients keep changing the lock") {
		t.Errorf("error %v (outage: %v), want a busy lock", err, driver.Outage(err))
	}

	behindGroups := &driver.Fault{Kind: driver.Unavailable, Err: context.DeadlineExceeded, Crowded: true}
	if err := s.fault(t.Context(), behindGroups); err.Error() != behindGroups.Error() {
		t.Errorf("error %v blames other clients for a timeout that has another cause", err)
	}
}
