package pgstore

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch/lease"
)

const (
	// patience lets admission queue every claim, however old the hold is.
	patience = time.Minute

	fastRead = patience / readsPerShortWait
	slowRead = fastRead + time.Millisecond

	attemptsWithRestarts = (1 + maxRestarts) * optimisticAttempts
)

// attemptsBeforeQueuing makes three processes join a lock whose row is locked. It returns the sorted
// numbers of attempts that they make before they all queue for the row.
func attemptsBeforeQueuing(t *testing.T, address string, readTime time.Duration) (attempts []int) {
	const checksPerAttempt = 2 // by hasShortWait and by admission
	address = with(address, "application_name="+lease.NewID())
	h := acquire(t, newStore(t, address, Options{}), "n")
	var stores [3]*Store
	for i := range stores {
		stores[i] = newStore(t, address, Options{SingleConnection: true})
		refused := claim(long)
		refused.NoWait = true
		join(t, stores[i], h.name, refused, lease.Busy) // so that the next join does not expect a free lock
	}

	var joins sync.WaitGroup
	t.Cleanup(joins.Wait)
	row := blockRow(t, address)
	var checks [len(stores)]atomic.Int64
	for i, s := range stores {
		c := claim(long)
		c.Patience = func() (time.Duration, time.Duration) {
			checks[i].Add(1)
			return patience, readTime
		}
		joins.Go(func() {
			if st, err := s.Join(t.Context(), h.name, c); err != nil || st.State != lease.Waiting {
				t.Errorf("a waiter got %v, %v", st.State, err)
			}
		})
	}
	row.awaitBlocked(t, len(stores))
	for i := range checks {
		attempts = append(attempts, int(checks[i].Load())/checksPerAttempt)
	}
	row.commit(t)
	joins.Wait()
	slices.Sort(attempts)
	return attempts
}

func TestShortWaitRestartsBeforeItQueuesBehindAnother(t *testing.T) {
	t.Parallel()
	attempts := attemptsBeforeQueuing(t, newSchema(t), slowRead)
	if want := []int{optimisticAttempts, attemptsWithRestarts, attemptsWithRestarts}; !slices.Equal(attempts, want) {
		t.Errorf("the joins made %v attempts, want %v", attempts, want)
	}
}

func TestLongWaitDoesNotRestart(t *testing.T) {
	t.Parallel()
	if attempts := attemptsBeforeQueuing(t, newSchema(t), fastRead); slices.Max(attempts) != optimisticAttempts {
		t.Errorf("the joins made %v attempts, want %d each", attempts, optimisticAttempts)
	}
}

func TestShortWaitQueuesWithoutPrivilegeToTryAdvisoryLocks(t *testing.T) {
	t.Parallel()
	address, role := newDatabase(t), fmt.Sprint("no_try_", rand.Uint64())
	execute(t, address, Schema+`; CREATE ROLE `+role+` LOGIN; GRANT ALL ON redlatch_locks TO `+role+`;
		REVOKE EXECUTE ON FUNCTION pg_try_advisory_xact_lock(bigint) FROM PUBLIC`)
	if attempts := attemptsBeforeQueuing(t, with(address, "user="+role), slowRead); slices.Max(attempts) != optimisticAttempts {
		t.Errorf("the joins made %v attempts, want %d each", attempts, optimisticAttempts)
	}
}
