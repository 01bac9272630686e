package engine

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lease"
)

// mustSettle checks that the lock becomes free, and that no write follows.
func (d *database) mustSettle(t *testing.T) {
	t.Helper()
	time.Sleep(500 * time.Millisecond)
	before := d.writes.Load()
	q, err := newStore(t, d).Inspect(t.Context(), name)
	must(t, err)
	time.Sleep(time.Second)
	if writes := d.writes.Load() - before; writes > 0 || len(q.Claims) > 0 {
		t.Errorf("after the last call, %d claims remained and %d writes followed", len(q.Claims), writes)
	}
}

// Patient callers get about 65 holds a second. Random pauses make a crowd's rate vary from 35 to 100.
const minPatientRate, minCrowdRate = 40, 15

func TestCrowdOfProcessesWithShortWaitsIsServed(t *testing.T) {
	const wait = 100 * time.Millisecond
	for title, c := range map[string]*crowd{
		"MaxWait":     {processes: 32, callers: 1, options: redlatch.Options{MaxWait: wait}},
		"a deadline":  {processes: 32, callers: 1, timeout: wait},
		"two callers": {processes: 32, callers: 2, options: redlatch.Options{MaxWait: wait}},
	} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newDatabase()
				stop := c.start(t, d)
				time.Sleep(500 * time.Millisecond)
				rate := c.servedInASecond()
				stop()
				t.Logf("%d holds a second; %d of %d calls failed", rate, c.failed.Load(), c.calls.Load())
				if rate < minCrowdRate || c.failed.Load() > c.calls.Load()/10 {
					t.Error("the crowd is not served")
				}
				d.mustSettle(t)
			})
		})
	}
}

func TestOutageLeavesNoBacklog(t *testing.T) {
	for _, callers := range []int{1, 8} {
		t.Run(fmt.Sprint(callers, " callers"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newDatabase()
				c := &crowd{processes: 4, callers: callers, options: redlatch.Options{MaxWait: 90 * time.Millisecond}}
				stop := c.start(t, d)
				time.Sleep(200 * time.Millisecond)
				d.down.Store(true)
				time.Sleep(2 * time.Second)
				d.down.Store(false)
				time.Sleep(1200 * time.Millisecond) // a failed release or join is repeated within a second
				rate := c.servedInASecond()
				stop()
				q, err := newStore(t, d).Inspect(t.Context(), name)
				must(t, err)
				tombstones := 0
				for range q.Tombstones() {
					tombstones++
				}
				t.Logf("%d holds a second, and %d tombstones", rate, tombstones)
				if rate < minCrowdRate || tombstones > 2*c.processes {
					t.Error("the outage has left a backlog")
				}
				d.mustSettle(t)
			})
		})
	}
}

func TestWaitersFarBackPollRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, c := newDatabase(), &crowd{processes: 32, callers: 1}
		stop := c.start(t, d)
		time.Sleep(500 * time.Millisecond)
		before := d.loads.Load()
		rate := c.servedInASecond()
		readsPerHold := (d.loads.Load() - before) / max(rate, 1)
		stop()
		t.Logf("%d holds a second, with %d reads each", rate, readsPerHold)
		if rate < minPatientRate || readsPerHold > 26 {
			t.Error("the waiters poll too often or too late")
		}
	})
}

func TestLongHoldDoesNotSlowTheNextHandoffs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory(0)
		s, other := newStore(t, m), newStore(t, m)
		var ahead []lease.Claim
		for range 4 {
			c := claim(long)
			_, err := other.Join(t.Context(), name, c)
			must(t, err)
			ahead = append(ahead, c)
		}
		locks, err := redlatch.New(s, redlatch.Config{})
		must(t, err)
		defer func() { _ = locks.Close(t.Context()) }()
		acquired := make(chan error)
		go func() {
			_, err := locks.Lock(t.Context(), name, redlatch.Options{})
			acquired <- err
		}()
		leave := func(claims []lease.Claim) {
			for _, c := range claims {
				_, err := other.Leave(t.Context(), name, c.ID, 0, lease.Seal{})
				must(t, err)
			}
		}

		time.Sleep(2 * time.Second)
		leave(ahead[:1])
		for loads := m.loads.Load(); m.loads.Load() == loads; synctest.Wait() { // until the waiter polls
			time.Sleep(time.Millisecond)
		}
		leave(ahead[1:])
		start := time.Now()
		must(t, <-acquired)
		if took := time.Since(start); took > 20*time.Millisecond {
			t.Errorf("the waiter noticed its grant after %v", took)
		}
	})
}
