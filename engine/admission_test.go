package engine

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// A queueingStore admits every claim to its queue.
type queueingStore struct{ driver.Store }

func (s queueingStore) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	c.Polls = false
	c.Patience = nil
	return s.Store.Join(ctx, name, c)
}

// mustMatchTheQueue checks that admission costs no caller a lock that the plain queue gives it with
// time to spare. It returns the number of groups to which that applies.
func (s scene) mustMatchTheQueue(t *testing.T, on stage) (compared int) {
	const ampleShareOfWait, maxTimeoutShare = 0.8, 0.01
	got := s.play(t, on)
	on.alwaysQueues = true
	for i, queued := range s.play(t, on) {
		t.Logf("group %d: %v; the plain queue: %v", i, got[i], queued)
		isServedInTime := queued.longest.Seconds() <= ampleShareOfWait*s.groups[i].wait.Seconds()
		if !isServedInTime {
			continue
		}
		compared++
		if got[i].timeoutShare() > maxTimeoutShare {
			t.Errorf("group %d times out, although the queue has time for it", i)
		}
	}
	return compared
}

// batchBesideWeb is a semaphore that patient workers keep full, beside requests that have a limit.
func batchBesideWeb(workers, tasks int, wait time.Duration, holdsAreUnequal bool) scene {
	return scene{
		title: fmt.Sprintf("%dx%d patient tasks beside requests with %v, unequal holds %t", workers, tasks, wait, holdsAreUnequal),
		slots: 10,
		groups: []group{
			{processes: workers, callers: tasks, hold: 200 * ms, maxPause: ms, holdsAreUnequal: holdsAreUnequal},
			{processes: 2, rate: 6, wait: wait, hold: 200 * ms, holdsAreUnequal: holdsAreUnequal},
		},
	}
}

func (s scene) withStall() scene {
	s.title += ", with a stall"
	s.stalls = true
	return s
}

// The proof has more scenes, and plays each of them longer and on every stage.
func TestCallersThatTheQueueWouldServeDoNotTimeOut(t *testing.T) {
	for _, s := range []scene{
		batchBesideWeb(4, 10, 1400*ms, false).withStall(),
		batchBesideWeb(4, 10, 1500*ms, true),
		{title: "sixteen workers", groups: []group{{processes: 16, callers: 1, wait: 650 * ms, hold: 25 * ms, maxPause: 50 * ms}}},
	} {
		t.Run(s.title, func(t *testing.T) {
			if s.mustMatchTheQueue(t, stage{notifies: true, length: 5 * time.Second}) == 0 {
				t.Error("the plain queue does not serve the scene in time")
			}
		})
	}
}

// A process's shared claim lasts while its callers come and go, so it must not stay out of the queue.
func TestBusyProcessesWithShortWaitsGetEqualShares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &crowd{processes: 8, callers: 8, hold: 2 * ms, options: redlatch.Options{MaxWait: 50 * ms}}
		stop := c.startWith(t, stage{notifies: true}.opener(t, newDatabase()))
		time.Sleep(2 * time.Second)
		stop()
		if fairness := c.fairness(); fairness < 0.9 {
			t.Errorf("Jain's index is %.2f", fairness)
		}
		time.Sleep(time.Second) // for the withdrawals
	})
}
