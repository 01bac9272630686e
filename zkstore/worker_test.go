package zkstore

import (
	"context"
	"sync"
	"testing"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// joinAll joins count copies of c concurrently.
func joinAll(t *testing.T, s *Store, count int, c lease.Claim) ([]lease.Claim, []driver.Outcome) {
	claims, outcomes := make([]lease.Claim, count), make([]driver.Outcome, count)
	ctx := testContext(t)
	var wg sync.WaitGroup
	for i := range claims {
		c.ID = lease.NewID()
		claims[i] = c
		wg.Go(func() { outcomes[i].Standing, outcomes[i].Err = s.Join(ctx, "n", claims[i]) })
	}
	wg.Wait()
	return claims, outcomes
}

func TestConcurrentJoinsShareOneWrite(t *testing.T) {
	const readers = 250 // no more joins proceed at a time
	f := newFixture(t)
	s, writer := f.open(), claim(longTTL)
	var wg sync.WaitGroup
	var version int32
	var err error
	delayWrite(t, s, writer.ID, func() { _, err = s.Join(testContext(t), "n", writer) }, func() {
		version = f.version(f.Path("n"))
		wg.Go(func() { joinAll(t, s, readers, lease.Claim{Mode: lease.Shared, TTL: longTTL}) })
		servertest.Eventually(t, servertest.Patience, "all requests", func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return len(s.workers["n"].pending) == readers
		})
	})
	wg.Wait()
	check(t, err)
	if writes, waiters := f.version(f.Path("n"))-version, len(inspect(t, s).Waiters()); writes != 2 || waiters != readers {
		t.Errorf("%d writes and %d waiters, want 2 and %d", writes, waiters, readers)
	}
}

func TestOnePollWakesAllGrantedWaiters(t *testing.T) {
	f := newFixture(t)
	writer, s := f.open(), f.open()
	mustJoin(t, writer, claim(longTTL), lease.Held)
	claims, queued := joinAll(t, s, 100, lease.Claim{Mode: lease.Shared, TTL: longTTL})
	var wg sync.WaitGroup
	for i, c := range claims {
		wg.Go(func() {
			if st, err := s.Wait(testContext(t), "n", c.ID, queued[i].Rev); st.State != lease.Held {
				t.Errorf("Wait = %v, %v; want held", st.State, err)
			}
		})
	}
	exit(writer) // sends no notifications
	wg.Wait()
}

func TestCancellationDoesNotRestartBatch(t *testing.T) {
	s := newFixture(t).open()
	lockAndUnlock(t, s)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	attempts := 0
	canceled := &request{ctx: ctx, apply: func(u *update) (lease.Standing, error) { return u.join(claim(longTTL)) }}
	other := &request{ctx: testContext(t), apply: func(u *update) (lease.Standing, error) {
		cancel()
		attempts++
		return u.join(claim(longTTL))
	}}
	s.submit("n", canceled, other)
	_, err := s.await(other)
	check(t, err)
	if attempts != 1 {
		t.Errorf("%d attempts, want 1", attempts)
	}
}
