package engine

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

func TestPauseAfterAConflictGrowsWithTheProcessesAhead(t *testing.T) {
	const claims, last = 201, 200
	for title, tt := range map[string]struct {
		mode                 lease.Mode
		processes, position  int
		attemptTime, longest time.Duration
	}{
		"the holder":              {processes: 100, position: 0, attemptTime: 4 * ms, longest: minBackoff},
		"the first waiter":        {processes: 100, position: 1, attemptTime: 4 * ms, longest: maxBackoff},
		"the last waiter":         {processes: 100, position: last, attemptTime: 4 * ms, longest: maxBackoff + 400*ms},
		"a crowd on a slow store": {processes: 100, position: last, attemptTime: time.Second, longest: maxBackoff + maxCrowdBackoff},
		"two processes":           {processes: 2, position: last, attemptTime: 4 * ms, longest: maxBackoff + 8*ms},
		"two on a slow store":     {processes: 2, position: last, attemptTime: time.Second, longest: maxBackoff + 2*backoffPerRival},
		"a new reader":            {mode: lease.Shared, processes: 100, position: last, attemptTime: 4 * ms, longest: maxBackoff},
		"the holder of a slot":    {mode: lease.Permit, processes: 100, position: 0, attemptTime: 4 * ms, longest: maxBackoff},
	} {
		var q lease.Queue
		for i := range claims {
			c := claim(long)
			c.Mode = tt.mode
			c.Slots = 2
			c.Owner.PID = i % tt.processes
			_, err := q.Join(c, time.Now())
			must(t, err)
		}
		var b backoff
		standing := q.Standing(q.Claims[tt.position].ID, q.Now)
		b.record(&q, [][]driver.Outcome{{{Standing: standing}}}, tt.position == 0)
		var longest time.Duration
		for range 200 {
			longest = max(longest, b.next(tt.attemptTime))
		}
		if longest > tt.longest || longest < tt.longest*3/4 {
			t.Errorf("%s: the pause is up to %v, want %v", title, longest, tt.longest)
		}
	}
}

// A release that has backed off for long must not overwrite the reservation of a distant renewal.
func TestOnlyAHoldersRenewalStopsYieldingToAnotherHolder(t *testing.T) {
	for title, tt := range map[string]struct {
		req           *request
		holds, yields bool
	}{
		"a holder's renewal": {req: &request{renews: true}, holds: true},
		"a holder's release": {req: &request{leaves: true}, holds: true, yields: true},
		"a waiter's renewal": {req: &request{renews: true}, yields: true},
	} {
		u := update{reqs: []*request{tt.req}, holds: tt.holds, limits: yieldLimits{perHolder: time.Hour, perHolderInRelease: time.Hour}, start: driver.Now()}
		if yields := u.yields(Record{Version: holderReserved}); yields != tt.yields {
			t.Errorf("%s yields: %t", title, yields)
		}
	}
}

// If every client reserved the record after its first conflicts, most writes would be reservations.
func TestCrowdThatArrivesTogetherJoinsWithFewWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const processes = 48
		d := newDatabase()
		var joins sync.WaitGroup
		for process := range processes {
			c := claim(long)
			c.Owner.PID = process
			s := newStore(t, reservingDatabase{d})
			joins.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), lease.CallTimeout)
				defer cancel()
				if _, err := s.Join(ctx, name, c); err != nil {
					t.Error(err)
				}
			})
		}
		joins.Wait()
		if writes, reads := d.writes.Load(), d.loads.Load(); writes > processes*5/4 || reads > processes*10 {
			t.Errorf("%d joins took %d writes and %d reads", processes, writes, reads)
		}
	})
}

// The crowd writes several times during each attempt of the distant client, which cannot succeed by
// backing off.
func TestDistantClientIsServedSoon(t *testing.T) {
	for title, tt := range map[string]struct {
		crowd            *crowd
		roundTrip, limit time.Duration
	}{
		"free slots": {&crowd{processes: 24, callers: 1, options: redlatch.Options{Slots: 30}, hold: 300 * ms}, 8 * ms, 400 * ms},
		"a queue":    {&crowd{processes: 16, callers: 1}, 12 * ms, 700 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			near := newDatabase()
			defer tt.crowd.start(t, reservingDatabase{near})()
			far := &database{memory: near.memory, roundTrip: tt.roundTrip, commit: near.commit, cores: near.cores, row: near.row}
			locks := newLocker(t, reservingDatabase{far})
			time.Sleep(time.Second)
			const holds = 4
			start := time.Now()
			for range holds {
				held, err := locks.Lock(t.Context(), name, tt.crowd.options)
				must(t, err)
				must(t, held.Unlock())
				time.Sleep(50 * ms) // lets the crowd resume its writes
			}
			perHold := time.Since(start) / holds
			t.Logf("%s: each hold took %v", title, perHold)
			if perHold > tt.limit {
				t.Errorf("%s: want at most %v", title, tt.limit)
			}
		})
	}
}
