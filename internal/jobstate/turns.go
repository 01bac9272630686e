package jobstate

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/batch"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/register"
	"github.com/redlatch/redlatch/lease"
)

const (
	// maxTurns is the number of histories that a Locker's jobs read or write at a time. It fills one
	// shared statement of a SQL store.
	maxTurns = 64

	// queuedRecords begins the name of the lock that a host holds while its histories wait for a turn.
	queuedRecords = "queued#"

	// probeTimeout limits the read that tests whether a record's server is the one that is down.
	probeTimeout = time.Second

	queuedTTL     = 5 * time.Second
	queuedRenewal = time.Second
)

// A historyQueue makes jobs take turns at their histories. A burst of writes would otherwise use up
// their timeouts in the store's client, and delay the releases of other jobs.
type historyQueue struct {
	turns     batch.Semaphore
	responded atomic.Int64 // the lease.Instant at which the latest turn ended with a response
	failed    atomic.Int64 // the same for an outage

	host, claim string        // of the lock under queuedRecords
	announcing  sync.Mutex    // held during a renewal of that lock
	announceAt  lease.Instant // when the next renewal is due; guarded by announcing
}

func newHistoryQueue(host string) *historyQueue {
	return &historyQueue{turns: make(batch.Semaphore, maxTurns), host: truncate(host, maxIdentity), claim: lease.NewID()}
}

// halfFull reports whether turns are becoming scarce.
func (q *historyQueue) halfFull() bool { return len(q.turns) >= maxTurns/2 }

// noteResponse records the end of a turn that got a response. If the turn timed out in a busy store,
// that response may be a call's time old.
func (q *historyQueue) noteResponse(err error) {
	at := elapsed.Now()
	if driver.Crowded(err) {
		at = max(at.Add(-lease.CallTimeout), lease.Instant(q.responded.Load()))
	}
	q.responded.Store(int64(at))
}

// inTurn waits for a turn, and calls f with the time that remains of writeTimeout. It repeats f while
// the store is busy.
//
// The timeout counts from since, or from the end of the latest turn that got a response. The wait
// therefore costs nothing while the store responds, and during an outage all callers fail together.
//
// If only one shard is down, each of its records would keep a turn for the whole timeout. A caller that
// has waited during an outage therefore keeps its turn only if its record can be read promptly.
func (s *Store) inTurn(ctx context.Context, since lease.Instant, record string, f func(timeout time.Duration) error) error {
	q := s.queue
	serverIsDown := false
	timeLeft := func() time.Duration {
		if serverIsDown { // the responses come from other shards
			return writeTimeout - elapsed.Now().Sub(since)
		}
		return writeTimeout - elapsed.Now().Sub(max(since, lease.Instant(q.responded.Load()))) // mutant: turn-timeout
	}
	s.announceQueue(ctx, timeLeft())
	if err := q.turns.Acquire(ctx); err != nil {
		return storeError(ctx, err)
	}
	endTurn := sync.OnceFunc(q.turns.Release)
	defer endTurn()
	if waitedDuringOutage := lease.Instant(q.failed.Load()) > since; waitedDuringOutage {
		if _, err := s.readFrom(ctx, s.shared, record, min(probeTimeout, timeLeft())); driver.Outage(err) {
			endTurn()
			serverIsDown = true
			if timeLeft() <= 0 {
				return err
			}
		}
	}
	return whileBusy(ctx, func() error {
		err := f(timeLeft())
		responded := !errors.Is(err, redlatch.ErrUnavailable) || driver.Crowded(err) || errors.Is(err, errNothingToRecord)
		if responded {
			serverIsDown = false
			q.noteResponse(err)
			s.announceQueue(ctx, timeLeft())
		} else if ctx.Err() == nil && driver.Outage(err) {
			q.failed.Store(int64(elapsed.Now()))
		}
		return err
	})
}

func (s *Store) updateInTurn(ctx context.Context, since lease.Instant, record string, edit register.Edit) error {
	return s.inTurn(ctx, since, record, func(timeout time.Duration) error { return s.update(ctx, record, timeout, edit) })
}

// HistoryInTurn is [Store.History] for a job that is about to run or has been skipped. It waits for a
// turn, and returns only what the record and its runs' locks show.
func (s *Store) HistoryInTurn(ctx context.Context, job string) (h *History, err error) {
	record := s.historyRecord(job)
	err = s.inTurn(ctx, elapsed.Now(), record, func(timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(ctx, min(timeout, readTimeout))
		defer cancel()
		h, err = s.readHistory(ctx, record)
		return err
	})
	return h, err
}

// whileBusy repeats f while it times out in a busy store, for up to [lease.BusyTimeout].
func whileBusy(ctx context.Context, f func() error) error {
	for began := elapsed.Now(); ; {
		err := f()
		if !driver.Crowded(err) || ctx.Err() != nil || elapsed.Now().Sub(began) >= lease.BusyTimeout {
			return err
		}
	}
}

// announceQueue tells readers that results of this host may be late, if all turns are taken. A run
// that has released its lock would otherwise appear abandoned. The announcement ends by expiring.
func (s *Store) announceQueue(ctx context.Context, timeout time.Duration) {
	q := s.queue
	if len(q.turns) < maxTurns || !q.announcing.TryLock() {
		return
	}
	defer q.announcing.Unlock()
	if elapsed.Now() < q.announceAt {
		return
	}
	q.announceAt = elapsed.Now().Add(queuedRenewal)
	// If another process of this host holds the lock, that has the same effect.
	_ = s.access(ctx, queuedRecord(q.host), min(timeout, lease.CallTimeout), func(ctx context.Context, name string) error {
		_, err := s.shared.Join(ctx, name, lease.Claim{ID: q.claim, TTL: queuedTTL, NoWait: true})
		return err
	})
}

// hasQueuedResults reports whether a process of host is known to have announced a queue. A reader that
// cannot tell shows the run as abandoned, so it hides no crash.
func (s *Store) hasQueuedResults(ctx context.Context, host string) bool {
	holders, _ := s.holders(ctx, s.storeName(queuedRecord(host)))
	return len(holders) > 0
}

func queuedRecord(host string) string { return queuedRecords + hashName(host) }
