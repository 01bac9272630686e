package engine

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
)

const ms = time.Millisecond

// A setting describes a crowd and its database.
type setting struct {
	processes, tasks  int
	wait              time.Duration // 0 is no limit
	byDeadline        bool          // a context limits the wait instead of MaxWait
	hold              time.Duration
	slots, weight     int
	roundTrip, commit time.Duration
}

func (s setting) String() string {
	limit := "MaxWait"
	if s.byDeadline {
		limit = "deadline"
	}
	return fmt.Sprintf("%d processes x %d tasks, %s %v, hold %v, weight %d of %d, round trip %v, commit %v",
		s.processes, s.tasks, limit, s.wait, s.hold, s.weight, s.slots, s.roundTrip, s.commit)
}

// maxCallers limits the tasks of a large crowd, because each poll copies the whole queue.
const maxCallers = 256

// drawSetting returns the setting of a seed. Each order of magnitude is equally likely.
func drawSetting(seed uint64) setting {
	random := rand.New(rand.NewPCG(seed, 0))
	between := func(low, high float64) float64 { return low * math.Pow(high/low, random.Float64()) }
	duration := func(low, high time.Duration) time.Duration {
		return time.Duration(between(float64(low), float64(high))).Round(low / 10)
	}
	s := setting{
		processes: int(between(2, 257)), tasks: []int{1, 1, 2, 8}[random.IntN(4)],
		wait: duration(10*ms, time.Minute), byDeadline: random.IntN(3) == 0, hold: duration(2*ms, 2*time.Second),
		roundTrip: duration(ms/5, 10*ms), commit: duration(ms/5, 5*ms),
	}
	s.tasks = min(s.tasks, max(maxCallers/s.processes, 1))
	if random.IntN(10) == 0 {
		s.wait = 0
	}
	switch random.IntN(4) {
	case 0:
		s.slots = int(between(2, 33))
		s.weight = 1
	case 1:
		s.slots = 1_000_000
		s.weight = s.slots / int(between(1, 9))
	}
	return s
}

// A usage is the result of a run.
type usage struct {
	use    float64       // the share of the wanted time in which the slots were in use
	failed float64       // the share of the calls with an error other than ErrHeld
	freeIn time.Duration // from the cancellation of all calls until the lock had no claim
}

// run runs the crowd, and measures its use of the lock in a period that follows warmUp.
func (s setting) run(t *testing.T, wait, warmUp, period time.Duration) (u usage) {
	synctest.Test(t, func(t *testing.T) {
		d := newDatabase()
		d.roundTrip = s.roundTrip
		d.commit = s.commit
		d.perKilobyte = 100 * time.Microsecond
		c := &crowd{processes: s.processes, callers: s.tasks, hold: s.hold, maxPause: s.maxPause(), options: redlatch.Options{Slots: s.slots, Weight: s.weight}}
		if s.byDeadline {
			c.timeout = wait
		} else {
			c.options.MaxWait = wait
		}
		stop := c.start(t, reservingDatabase{d})
		time.Sleep(warmUp)
		u.use = c.meter.useDuring(period)
		stopped := time.Now()
		stop()
		u.failed = float64(c.failed.Load()) / float64(c.calls.Load())
		awaitFree(t, d)
		u.freeIn = time.Since(stopped)
	})
	return u
}

// longestWait returns how long a call can take: its limit, or ample time to serve all other callers.
func (s setting) longestWait() time.Duration {
	cycle := s.hold + 10*(s.roundTrip+s.commit)
	capacity := max(s.slots, 1) / max(s.weight, 1)
	wholeQueue := cycle * time.Duration(s.processes*s.tasks/capacity+1)
	if s.wait == 0 {
		return min(wholeQueue, 5*time.Second)
	}
	return min(wholeQueue, s.wait)
}

// compare runs the crowd, and then the same crowd without a limit on its waits. Both are measured from
// the time when the first callers can have given up.
func (s setting) compare(t *testing.T) (limited, patient usage) {
	warmUp := max(s.longestWait(), time.Second)
	period := max(4*s.longestWait(), 10*s.hold, 2*time.Second)
	limited = s.run(t, s.wait, warmUp, period)
	patient = limited
	if s.wait > 0 {
		patient = s.run(t, 0, warmUp, period)
	}
	t.Logf("%v: in use %.2f, and %.2f with patient callers; %.2f of the calls failed; free in %v",
		s, limited.use, patient.use, limited.failed, limited.freeIn.Round(ms))
	return limited, patient
}

func (s setting) maxPause() time.Duration { return min(max(s.wait/2, 20*ms), time.Second) }

func awaitFree(t *testing.T, d *database) {
	observer := newStore(t, d.memory)
	for {
		q, err := observer.Inspect(context.Background(), name)
		must(t, err)
		if len(q.Claims) == 0 {
			return
		}
		time.Sleep(50 * ms)
	}
}

// mustStayInUse checks the crowd against patient callers. The pauses of the engine and of polls are
// random, so the limits are far from the usual results, and from those of a lock that has collapsed.
func (s setting) mustStayInUse(t *testing.T) {
	const minShareOfPatient, noise = 0.4, 0.03
	limited, patient := s.compare(t)
	if limited.use < minShareOfPatient*patient.use-noise {
		t.Error("callers that give up leave the lock idle")
	}
	if limited.freeIn > max(2*patient.freeIn, 2*time.Second) {
		t.Error("the lock stays blocked after the crowd has gone")
	}
}

func TestLockStaysInUseWhenLongWaitsRunOut(t *testing.T) {
	for _, s := range []setting{
		{processes: 48, tasks: 1, wait: time.Second, hold: 100 * ms, roundTrip: 2 * ms, commit: 3 * ms},
		{processes: 48, tasks: 1, wait: time.Second, byDeadline: true, hold: 400 * ms, slots: 1_000_000, weight: 250_000, roundTrip: 2 * ms, commit: 3 * ms},
	} {
		s.mustStayInUse(t)
	}
}

// The proof also runs the large crowds.
func TestLockStaysInUseInSmallCrowds(t *testing.T) {
	const seeds, smallCrowd = 20, 12
	for seed := range uint64(seeds) {
		if s := drawSetting(seed); s.processes*s.tasks <= smallCrowd {
			t.Run(fmt.Sprint("seed ", seed), s.mustStayInUse)
		}
	}
}

func TestPatientCallerIsServedDuringAnOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := reservingDatabase{newDatabase()}
		c := &crowd{processes: 32, callers: 1, options: redlatch.Options{MaxWait: time.Second}, hold: 100 * ms}
		defer c.start(t, d)()
		time.Sleep(2 * time.Second)
		start := time.Now()
		held, err := newLocker(t, d).Lock(t.Context(), name, redlatch.Options{})
		must(t, err)
		must(t, held.Unlock())
		if took := time.Since(start); took > 5*time.Second {
			t.Errorf("the caller waited for %v", took)
		}
	})
}
