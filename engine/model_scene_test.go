package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/memstore"
)

// A group is a number of like processes in a scene. Its fields have the meaning of a crowd's.
type group struct {
	processes, callers   int
	rate                 float64
	wait, hold, maxPause time.Duration
	areReaders           bool
	holdsAreUnequal      bool
}

// A scene is a period in which some groups use one lock.
type scene struct {
	title    string
	slots    int
	groups   []group
	distance time.Duration // adds to the round trip
	stalls   bool          // one hold of each slot lasts for three times the longest wait
}

// A stage is the environment of a scene.
type stage struct {
	notifies     bool // the store is a notifyingStore instead of a database
	lockerIsNew  bool
	alwaysQueues bool          // the store admits every claim to its queue
	length       time.Duration // of the measured period; a stall adds to it
}

func (s stage) String() string {
	store := "database"
	if s.notifies {
		store = "notifying"
	}
	if s.lockerIsNew {
		return store + ", new Lockers"
	}
	return store
}

// An outcome describes the measured calls of a group.
type outcome struct {
	calls, timeouts int // a timeout is any error
	errors          int // other than ErrHeld
	overtaken       int // by a call that began over 100 ms later
	longest         time.Duration
	requestsPerHold float64 // of all groups
}

func (o outcome) timeoutShare() float64 { return float64(o.timeouts) / float64(max(o.calls, 1)) }

func (o outcome) String() string {
	return fmt.Sprintf("%d calls, %.1f%% timeouts, %d errors, %d overtaken, longest %d ms, %.1f requests per hold",
		o.calls, 100*o.timeoutShare(), o.errors, o.overtaken, o.longest/ms, o.requestsPerHold)
}

func (s scene) longestWait() (longest time.Duration) {
	for _, g := range s.groups {
		longest = max(longest, g.wait)
	}
	return longest
}

// play returns the outcome of each group. It measures from the first call, and omits the calls that a
// stall or its backlog must delay.
func (s scene) play(t *testing.T, on stage) (outcomes []outcome) {
	synctest.Test(t, func(t *testing.T) {
		d, wait := newDatabase(), s.longestWait()
		d.perKilobyte = 100 * time.Microsecond
		d.roundTrip += s.distance
		open := on.opener(t, d)

		stall := time.Now().Add(wait + time.Second)
		var stallLength, omittedLength time.Duration
		if s.stalls {
			stallLength = 3 * wait
			omittedLength = wait + stallLength + wait
		}
		end := time.Now().Add(on.length + omittedLength)
		isMeasured := func(c call) bool {
			sinceOmission := c.began.Sub(stall.Add(-wait))
			isOmitted := sinceOmission >= 0 && sinceOmission < omittedLength
			return c.began.Before(end) && !isOmitted
		}

		var crowds []*crowd
		var stops []func()
		for i, g := range s.groups {
			c := g.newCrowd(s.slots)
			c.firstProcess = 1000 * i
			c.lockerIsNew = on.lockerIsNew
			c.stall = stall
			c.stallLength = stallLength
			crowds = append(crowds, c)
			stops = append(stops, c.startWith(t, open))
		}
		time.Sleep(time.Until(end) + wait + 200*ms)
		requests := d.requests.Load()
		for _, stop := range stops {
			stop()
		}
		outcomes = summarize(crowds, isMeasured, requests)
		time.Sleep(time.Second) // for the withdrawals
	})
	return outcomes
}

// opener returns a function that opens the store of one Locker. d counts the requests of either kind.
func (s stage) opener(t *testing.T, d *database) func() driver.Store {
	memory := memstore.New()
	t.Cleanup(func() { memory.Close() })
	return func() (store driver.Store) {
		if s.notifies {
			store = notifyingStore{Store: memory, callTime: d.roundTrip + d.commit, requests: &d.requests}
		} else {
			store = newStore(t, reservingDatabase{d})
		}
		if s.alwaysQueues {
			return queueingStore{store}
		}
		return store
	}
}

func (g group) newCrowd(slots int) *crowd {
	c := &crowd{
		processes: g.processes, callers: g.callers, rate: g.rate, hold: g.hold, maxPause: g.maxPause, holdSpread: similarHolds,
		options: redlatch.Options{MaxWait: g.wait, Slots: slots, Shared: g.areReaders},
	}
	if g.holdsAreUnequal {
		c.holdSpread = unequalHolds
	}
	return c
}

func summarize(crowds []*crowd, isMeasured func(call) bool, requests int64) []outcome {
	var served []call
	for _, c := range crowds {
		served = append(served, slices.DeleteFunc(slices.Clone(c.log), func(c call) bool { return c.err != nil })...)
	}
	wasOvertaken := func(c call) bool {
		return slices.ContainsFunc(served, func(other call) bool {
			return other.began.Sub(c.began) > 100*ms && other.ended.Before(c.ended)
		})
	}
	outcomes := make([]outcome, len(crowds))
	for i, crowd := range crowds {
		o := &outcomes[i]
		o.requestsPerHold = float64(requests) / float64(max(len(served), 1))
		for _, c := range crowd.log {
			if !isMeasured(c) || errors.Is(c.err, context.Canceled) {
				continue
			}
			o.add(c)
			if wasOvertaken(c) {
				o.overtaken++
			}
		}
	}
	return outcomes
}

func (o *outcome) add(c call) {
	o.calls++
	o.longest = max(o.longest, c.ended.Sub(c.began))
	if c.err == nil {
		return
	}
	o.timeouts++
	if !errors.Is(c.err, redlatch.ErrHeld) {
		o.errors++
	}
}
