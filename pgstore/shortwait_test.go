package pgstore

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// contenders is small enough for admission to queue every claim, however old the hold is.
const contenders = 3

// A blockedCrowd is a number of processes that join the lock "n" while its row is locked.
type blockedCrowd struct {
	blockedRow

	checks [contenders]atomic.Int64 // how often each claim was asked for its Patience
	joins  sync.WaitGroup
}

// startBlockedCrowd starts the joins. Each claim always has the given time left.
func startBlockedCrowd(t *testing.T, address string, left time.Duration) *blockedCrowd {
	address = with(address, "application_name="+lease.NewID())
	acquire(t, newStore(t, address, Options{}), "n")
	var stores []*Store
	for range contenders {
		s := newStore(t, address, Options{SingleConnection: true})
		refused := claim(long)
		refused.NoWait = true
		join(t, s, "n", refused, lease.Busy) // so that the next join does not expect a free lock
		stores = append(stores, s)
	}
	crowd := new(blockedCrowd)
	t.Cleanup(crowd.joins.Wait)
	crowd.blockedRow = blockRow(t, address)
	for i, s := range stores {
		c := claim(long)
		c.Patience = func() (time.Duration, time.Duration) {
			crowd.checks[i].Add(1)
			return left, 0
		}
		crowd.joins.Go(func() {
			if st, err := s.Join(t.Context(), "n", c); err != nil || st.State != lease.Waiting {
				t.Errorf("a waiter got %v, %v", st.State, err)
			}
		})
	}
	return crowd
}

// repeating returns the number of joins that have made more attempts than precede a wait for the row.
func (c *blockedCrowd) repeating() (n int) {
	const checksPerAttempt = 2
	for i := range c.checks {
		if c.checks[i].Load() > checksPerAttempt*optimisticAttempts {
			n++
		}
	}
	return n
}

func (c *blockedCrowd) finish(t *testing.T) {
	c.commit(t)
	c.joins.Wait()
}

func TestOnlyOneShortWaitQueuesForTheRow(t *testing.T) {
	t.Parallel()
	crowd := startBlockedCrowd(t, newSchema(t), shortWait-time.Millisecond)
	servertest.Eventually(t, servertest.Patience, "the other joins to start again", func() bool {
		if blocked := count(t, crowd.pool, countBlockedSQL); blocked > 1 {
			t.Fatalf("%d joins are queued for the row", blocked)
		}
		return crowd.repeating() == contenders-1
	})
	crowd.awaitBlocked(t, 1)
	crowd.finish(t)
}

func TestLongWaitsQueueForTheRow(t *testing.T) {
	t.Parallel()
	crowd := startBlockedCrowd(t, newSchema(t), shortWait)
	crowd.awaitBlocked(t, contenders)
	crowd.finish(t)
}

func TestShortWaitsQueueForTheRowWithoutPrivilegeToTryAdvisoryLocks(t *testing.T) {
	t.Parallel()
	address, role := newDatabase(t), fmt.Sprint("no_try_", rand.Uint64())
	execute(t, address, Schema+`; CREATE ROLE `+role+` LOGIN; GRANT ALL ON redlatch_locks TO `+role+`;
		REVOKE EXECUTE ON FUNCTION pg_try_advisory_xact_lock(bigint) FROM PUBLIC`)
	crowd := startBlockedCrowd(t, with(address, "user="+role), shortWait-time.Millisecond)
	crowd.awaitBlocked(t, contenders)
	crowd.finish(t)
}
