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

func TestPauseAfterAConflictGrowsWithTheClaimsAhead(t *testing.T) {
	const attemptTime = 2 * time.Millisecond
	var q lease.Queue
	for range 100 {
		_, err := q.Join(claim(long), time.Now())
		must(t, err)
	}
	for title, tt := range map[string]struct {
		standing lease.Standing
		attempts int // that the longest pause leaves time for
	}{
		"the holder":       {lease.Standing{State: lease.Held}, 0},
		"the first waiter": {lease.Standing{State: lease.Waiting, Ahead: 1}, minRivals},
		"the last waiter":  {lease.Standing{State: lease.Waiting, Ahead: 99}, 99},
	} {
		var b backoff
		b.countRivals(&q, [][]driver.Outcome{{{Standing: tt.standing}}}, tt.standing.State == lease.Held)
		if first := b.next(attemptTime); first > minBackoff+attemptTime {
			t.Errorf("%s first pauses for %v", title, first)
		}
		var longest time.Duration
		for range 200 {
			longest = max(longest, b.next(attemptTime))
		}
		if limit := minBackoff + time.Duration(tt.attempts)*attemptTime; longest > limit || longest < limit/2 {
			t.Errorf("%s pauses for up to %v, want %v", title, longest, limit)
		}
	}
}

func TestFirstPauseHasRoomForTheProcessesAhead(t *testing.T) {
	const claims = 201
	for title, tt := range map[string]struct {
		mode                 lease.Mode
		processes            int
		holds                bool
		attemptTime, longest time.Duration
	}{
		"a crowd":                 {processes: 100, attemptTime: 4 * ms, longest: 200 * ms},
		"a crowd on a slow store": {processes: 100, attemptTime: time.Second, longest: maxCrowdBackoff},
		"the holder of its lock":  {processes: 100, holds: true, attemptTime: 4 * ms},
		"readers that all hold":   {mode: lease.Shared, processes: 100, attemptTime: 4 * ms, longest: 4 * ms},
		"two processes":           {processes: 2, attemptTime: 4 * ms, longest: 4 * ms},
		"two on a slow store":     {processes: 2, attemptTime: time.Second, longest: maxBackoff},
	} {
		var q lease.Queue
		var last lease.Standing
		for i := range claims {
			c := claim(long)
			c.Mode = tt.mode
			c.Owner.PID = i % tt.processes
			var err error
			last, err = q.Join(c, time.Now())
			must(t, err)
		}
		var longest time.Duration
		for range 200 {
			var b backoff
			b.countRivals(&q, [][]driver.Outcome{{{Standing: last}}}, tt.holds)
			longest = max(longest, b.next(tt.attemptTime))
		}
		if longest > minBackoff+tt.longest || longest < tt.longest/2 {
			t.Errorf("%s: the first pause is up to %v, want %v", title, longest, tt.longest)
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
		for range processes {
			s := newStore(t, reservingDatabase{d})
			joins.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), lease.CallTimeout)
				defer cancel()
				if _, err := s.Join(ctx, name, claim(long)); err != nil {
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
func TestDistantClientIsServedSoonByABusySemaphore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near := newDatabase()
		options := redlatch.Options{Slots: 30}
		c := &crowd{processes: 24, callers: 1, options: options, hold: 300 * ms}
		defer c.start(t, reservingDatabase{near})()
		far := &database{memory: near.memory, roundTrip: 30 * ms, commit: near.commit, cores: near.cores, row: near.row}
		locks := newLocker(t, reservingDatabase{far})
		time.Sleep(time.Second)
		const holds = 3
		start := time.Now()
		for range holds {
			held, err := locks.Lock(t.Context(), name, options)
			must(t, err)
			must(t, held.Unlock())
		}
		if perHold := time.Since(start) / holds; perHold > 1200*ms {
			t.Errorf("acquiring and releasing took %v", perHold)
		}
	})
}
