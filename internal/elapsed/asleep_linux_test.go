package elapsed

import (
	"sync"
	"testing"
	"time"
)

// A laptop simulates suspend and counts the kernel queries.
type laptop struct {
	suspendTracker

	slept, awake, ahead time.Duration
	preempted           bool // queries return inexact results
	queries             int
}

func newLaptop() *laptop {
	l := &laptop{}
	l.query = func() (time.Duration, bool) {
		l.queries++
		if l.preempted {
			return l.slept - 10*time.Millisecond, false
		}
		return l.slept, true
	}
	l.suspendTracker.asleep(-1, 0)
	l.queries = 0
	return l
}

func (l *laptop) sleep(d time.Duration) { l.slept, l.ahead = l.slept+d, l.ahead+d }

func (l *laptop) expect(t *testing.T, known time.Duration, queries int) {
	t.Helper()
	if got := l.asleep(l.awake, l.ahead); got != known {
		t.Errorf("after %v awake: suspended for %v, want %v", l.awake, got, known)
	}
	if l.queries != queries {
		t.Errorf("after %v awake: %d kernel queries, want %d", l.awake, l.queries, queries)
	}
}

func TestSuspendIsDetectedImmediately(t *testing.T) {
	l := newLaptop()
	l.expect(t, 0, 0)
	l.sleep(5 * time.Millisecond)
	l.expect(t, 5*time.Millisecond, 1)
	l.expect(t, 5*time.Millisecond, 1)
	l.sleep(time.Hour)
	l.expect(t, time.Hour+5*time.Millisecond, 2)
}

func TestClockStepIsNotSuspend(t *testing.T) {
	l := newLaptop()
	for i, by := range []time.Duration{time.Hour, -2 * time.Hour, time.Second} {
		l.ahead += by
		l.expect(t, 0, i+1)
		l.expect(t, 0, i+1)
	}
}

func TestBackwardStepHidesSuspendForOneSecond(t *testing.T) {
	l := newLaptop()
	l.sleep(time.Hour)
	l.ahead -= time.Hour
	l.expect(t, 0, 0)
	l.awake += time.Second
	l.expect(t, time.Hour, 1)
}

func TestDriftCausesNoExtraQueries(t *testing.T) {
	l := newLaptop()
	for range 1000 { // 500 ppm, NTP's maximum slew rate
		l.awake += 10 * time.Millisecond
		l.ahead += 5 * time.Microsecond
		l.asleep(l.awake, l.ahead)
	}
	if l.queries > 10 {
		t.Errorf("after %v: %d kernel queries", l.awake, l.queries)
	}
}

func TestPreemptedQueryIsRepeated(t *testing.T) {
	l := newLaptop()
	l.sleep(time.Hour)
	l.preempted = true
	l.expect(t, time.Hour-10*time.Millisecond, 1)
	l.preempted = false
	l.expect(t, time.Hour, 2)
	l.preempted = true
	l.awake += time.Second
	l.expect(t, time.Hour, 3) // the result does not decrease
}

// Every goroutine that sees the new clock offset must also see the suspend.
func TestSuspendIsVisibleToAllGoroutines(t *testing.T) {
	for range 100 {
		s := suspendTracker{query: func() (time.Duration, bool) { return time.Hour, true }}
		var all sync.WaitGroup
		for range 4 {
			all.Go(func() {
				for range 10 {
					if got := s.asleep(0, time.Hour); got != time.Hour {
						t.Errorf("suspended for %v, want 1h", got)
					}
				}
			})
		}
		all.Wait()
	}
}
