package engine

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// errUnknownOutcome is not an outage, so the engine does not repeat a write that fails with it.
var errUnknownOutcome = errors.New("the outcome is unknown")

func TestLostResponseCanBeRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory(time.Millisecond)
		b := newHooked(m)
		s, c := newStore(t, b), claim(long)
		b.swap <- func(ctx context.Context, old, next Record) (bool, error) {
			_, _ = m.Swap(ctx, old, next)
			return true, errUnknownOutcome
		}
		if st, err := s.Join(t.Context(), name, c); err == nil {
			t.Fatalf("Join = %v without an acknowledgment", st.State)
		}
		q, err := s.Inspect(t.Context(), name)
		must(t, err)
		if st := join(t, s, c, lease.Held); len(q.Claims) != 1 || st.Ticket != q.Claims[0].Ticket {
			t.Errorf("the retry got ticket %d, but the queue was %+v", st.Ticket, q.Claims)
		}
	})
}

// The first write of the Join may still arrive, so the caller must withdraw the claim.
func TestRepeatedJoinReportsTheHolderButNotOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory(time.Millisecond)
		b := newHooked(m)
		c, rival := claim(long), claim(long)
		c.NoWait = true
		other := newStore(t, m)
		b.swap <- func(ctx context.Context, _, _ Record) (bool, error) {
			_, _ = other.Join(ctx, name, rival)
			return false, io.EOF
		}
		if st := join(t, newStore(t, b), c, lease.Busy); st.Once || st.Holder == nil || st.Holder.ID != rival.ID {
			t.Errorf("Join = %+v; want the rival as the holder, without Once", st)
		}
	})
}

// resetting is a Backend whose connection is reset during every write.
type resetting struct{ Backend }

func (resetting) Swap(context.Context, Record, Record) (bool, error) { return false, io.EOF }

func TestWriteIsRepeatedOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory(time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := newStore(t, resetting{m}).Join(ctx, name, claim(long)); !driver.Outage(err) || m.loads.Load() != 2 {
			t.Errorf("Join failed with %v after %d attempts, want an outage after 2", err, m.loads.Load())
		}
	})
}

func TestLateWriteHasNoEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory(time.Millisecond)
		b := newHooked(m)
		s, first, second := newStore(t, b), claim(time.Second), claim(long)
		join(t, s, first, lease.Held)
		var old, next Record
		b.swap <- func(_ context.Context, o, n Record) (bool, error) {
			old, next = o, n
			return false, errUnknownOutcome
		}
		first.TTL = long
		s.Renew(t.Context(), []driver.Ref{ref(first)})

		// Not even when the record is deleted and created again.
		time.Sleep(2 * sweepDelay)
		if left := m.all(); len(left) != 0 {
			t.Fatalf("%v was not swept", left)
		}
		join(t, s, second, lease.Held)
		if swapped, err := m.Swap(t.Context(), old, next); swapped || err != nil {
			t.Errorf("the late write returned %v, %v", swapped, err)
		}
		renew(t, s, first, lease.Gone)
		renew(t, s, second, lease.Held)
	})
}

func TestLeaseIsCountedFromTheRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, start := newStore(t, newMemory(time.Second)), driver.Now()
		if st := join(t, s, claim(long), lease.Held); st.Asked != start || st.Lease != long {
			t.Errorf("the lease is %v from %v after the call", st.Lease, st.Asked.Sub(start))
		}
	})
}

func TestStaleReadIsNotALoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newHooked(newMemory(time.Millisecond))
		s, holder, waiter := newStore(t, b), claim(long), claim(long)
		empty := load(t, b)
		join(t, s, holder, lease.Held)
		rev := join(t, s, waiter, lease.Waiting).Rev

		b.readOnce(empty)
		renew(t, s, holder, lease.Held)
		b.readOnce(empty)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if st, err := s.Wait(ctx, name, waiter.ID, rev); err == nil {
			t.Errorf("Wait = %v, although nothing has changed", st.State)
		}
		b.readOnce(empty)
		leave(t, s, holder, lease.Held)
	})
}

// Hazard: A MySQL read is stale or uncommitted.
// Safeguard: A grant or a loss is reported only after a write.
func TestStaleReadIsNotAGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory(time.Millisecond)
		b := newHooked(m)
		s, holder, waiter := newStore(t, b), claim(time.Minute), claim(long)
		empty := load(t, b)
		join(t, s, holder, lease.Held)
		b.readOnce(empty)
		rev := join(t, s, waiter, lease.Waiting).Rev

		// In this record, the holder's lease has expired.
		beforeRenewal := load(t, b)
		time.Sleep(50 * time.Second)
		renew(t, s, holder, lease.Held)
		time.Sleep(20 * time.Second)
		beforeRenewal.Now = m.now()
		b.readOnce(beforeRenewal)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if st, err := s.Wait(ctx, name, waiter.ID, rev); err == nil {
			t.Errorf("Wait = %v while the lock is held", st.State)
		}
	})
}

func TestHungCallDoesNotBlockTheName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newHooked(newMemory(time.Millisecond))
		s, c := newStore(t, b), claim(long)
		join(t, s, c, lease.Held)
		b.load <- func(ctx context.Context) (Record, error) {
			<-ctx.Done()
			return Record{}, ctx.Err()
		}
		go func() { _, _ = s.Join(t.Context(), name, claim(long)) }()
		synctest.Wait()
		start := time.Now()
		renew(t, s, c, lease.Held)
		if took := time.Since(start); took >= lease.AttemptTimeout(long) {
			t.Errorf("the renewal took %v", took)
		}
	})
}

// A canceled Join that shares an update with a live one must not come back after its withdrawal.
func TestCanceledJoinIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory(time.Millisecond)
		b := newHooked(m)
		s, canceled := newStore(t, b), claim(long)
		ctx, cancel := context.WithCancel(t.Context())
		var work sync.WaitGroup
		work.Go(func() { _, _ = s.Leave(t.Context(), name, lease.NewID(), 1, lease.Seal{}) })
		synctest.Wait()
		work.Go(func() { _, _ = s.Join(ctx, name, canceled) })
		work.Go(func() { _, _ = s.Join(t.Context(), name, claim(long)) })
		time.Sleep(5 * time.Millisecond / 2) // the joins are loading
		b.swap <- func(context.Context, Record, Record) (bool, error) {
			cancel()
			return false, nil
		}
		work.Wait()
		if q, err := s.Inspect(t.Context(), name); err != nil || len(q.Claims) != 1 || q.Claims[0].ID == canceled.ID {
			t.Errorf("Inspect = %+v, %v; want only the live claim", q.Claims, err)
		}
	})
}

type conflicting struct{ Backend }

func (conflicting) Swap(context.Context, Record, Record) (bool, error) { return false, nil }

func TestEndlessConflictsAreNotAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t, conflicting{newMemory(time.Millisecond)})
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		var work sync.WaitGroup
		for range 3 {
			work.Go(func() {
				if _, err := s.Join(ctx, name, claim(long)); !driver.Crowded(err) || driver.Outage(err) {
					t.Errorf("Join failed with %v; crowded is %v", err, driver.Crowded(err))
				}
			})
		}
		work.Wait()
	})
}

func TestConcurrentCallsShareAnUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory(time.Millisecond)
		s := newStore(t, m)
		readers, refs := make([]lease.Claim, 500), make([]driver.Ref, 500)
		for i := range readers {
			readers[i] = lease.Claim{ID: lease.NewID(), TTL: long, Mode: lease.Shared}
			refs[i] = ref(readers[i])
		}
		forAll := func(call func(lease.Claim) (lease.Standing, error)) {
			var work sync.WaitGroup
			for _, c := range readers {
				work.Go(func() {
					if st, err := call(c); err != nil || st.State != lease.Held {
						t.Errorf("a reader got %v, %v", st.State, err)
					}
				})
			}
			work.Wait()
		}
		forAll(func(c lease.Claim) (lease.Standing, error) { return s.Join(t.Context(), name, c) })
		for _, out := range s.Renew(t.Context(), refs) {
			if out.Err != nil || out.State != lease.Held {
				t.Fatalf("Renew = %v, %v", out.State, out.Err)
			}
		}
		forAll(func(c lease.Claim) (lease.Standing, error) { return s.Leave(t.Context(), name, c.ID, 0, lease.Seal{}) })
		if m.loads.Load() != 5 || m.swaps.Load() != 5 {
			t.Errorf("%d loads and %d swaps, want 5 of each", m.loads.Load(), m.swaps.Load())
		}
	})
}

// stuck is a Backend whose writes hang, as in a locked table.
type stuck struct{ Backend }

func (stuck) Swap(ctx context.Context, _, _ Record) (bool, error) {
	<-ctx.Done()
	return false, ctx.Err()
}

// Callers retry a Crowded call without limit, so a write that hangs for a whole call is not Crowded.
func TestBlockedWriteIsNotAnOutage(t *testing.T) {
	for timeout, crowded := range map[time.Duration]bool{time.Second: true, 5 * time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			s := newStore(t, stuck{newMemory(time.Millisecond)})
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			var work sync.WaitGroup
			for range 3 {
				work.Go(func() {
					_, err := s.Join(ctx, name, claim(long))
					if err == nil || driver.Crowded(err) != crowded || driver.Outage(err) || !strings.Contains(err.Error(), "a write did not finish") {
						t.Errorf("after %v, Join failed with %v; crowded is %v", timeout, err, driver.Crowded(err))
					}
				})
			}
			work.Wait()
		})
	}
}

func TestRenewalPrecedesABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := New(newMemory(100*time.Millisecond), Options{MaxCalls: 1})
		must(t, err)
		defer s.Close()
		holder := claim(long)
		join(t, s, holder, lease.Held)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		var work sync.WaitGroup
		for range 100 {
			work.Go(func() {
				if _, err := s.Join(ctx, lease.NewID(), claim(long)); driver.Outage(err) {
					t.Errorf("a backlog is reported as an outage: %v", err)
				}
			})
		}
		synctest.Wait()
		start := time.Now()
		renew(t, s, holder, lease.Held)
		if took := time.Since(start); took > 200*time.Millisecond {
			t.Errorf("the renewal took %v", took)
		}
		work.Wait()
	})
}

// A Locker retries an acquire for as long as the store is busy, but a release for only one call's time.
func TestReleasePrecedesABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := New(newMemory(100*time.Millisecond), Options{MaxCalls: 1})
		must(t, err)
		defer s.Close()
		holder := claim(long)
		join(t, s, holder, lease.Held)
		var work sync.WaitGroup
		for range 100 {
			work.Go(func() { _, _ = s.Join(t.Context(), lease.NewID(), claim(long)) })
			work.Go(func() { _, _ = s.Inspect(t.Context(), name) })
		}
		synctest.Wait()
		start := time.Now()
		leave(t, s, holder, lease.Held)
		if took := time.Since(start); took > 500*time.Millisecond {
			t.Errorf("the release took %v", took)
		}
		work.Wait()
	})
}

// No other client is involved, so the call must not be Crowded, which callers retry.
func TestWriteThatIsAlwaysRejectedFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t, conflicting{newMemory(time.Millisecond)})
		ctx, cancel := context.WithTimeout(t.Context(), lease.CallTimeout)
		defer cancel()
		if _, err := s.Join(ctx, name, claim(long)); !errors.Is(err, errRejected) || driver.Crowded(err) || driver.Outage(err) {
			t.Errorf("Join failed with %v; crowded is %v", err, driver.Crowded(err))
		}
	})
}

func TestSlowWriteIsNotBlamedWhileOtherWritesSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newHooked(newMemory(time.Millisecond))
		s, err := New(b, Options{SlowWrite: "the table is locked"})
		must(t, err)
		defer s.Close()
		b.swap <- func(ctx context.Context, old, next Record) (bool, error) {
			_, _ = s.Join(ctx, "other", claim(long))
			return stuck{}.Swap(ctx, old, next)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := s.Join(ctx, name, claim(long)); !driver.Crowded(err) || !strings.Contains(err.Error(), "this process's other locks") {
			t.Errorf("Join failed with %v; crowded is %v", err, driver.Crowded(err))
		}
	})
}
