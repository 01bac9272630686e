//go:build unix && proof

package bursts

import (
	"slices"
	"testing"
	"time"
)

const (
	// The capacity is the rate that a fixed number of callers reach in this time.
	capacityTime = 4 * time.Second

	overloadTime   = 20 * time.Second
	overloadFactor = 2 // the rate of arrivals, as a multiple of the capacity

	// minCompletionRatio is the lowest rate of completed jobs, as a fraction of the capacity.
	minCompletionRatio = 0.8
)

// capacityCallers has enough callers to saturate a client. A job with a history makes more calls.
var capacityCallers = map[operation]int{opOnce: 256, opScheduled: 64}

func TestSteadyOverloadKeepsItsRate(t *testing.T) {
	eachCell(t, []selection{
		{"go", []string{"plain"}, []operation{opOnce}},
		{"python", []string{"postgres"}, []operation{opScheduled}},
	}, testSteadyOverload)
}

func testSteadyOverload(t *testing.T, c cell) {
	c.setRoundTrip(farRoundTrip) // at a shorter one, the processor would limit the capacity
	process := c.openClient(t)
	acquireBystander(t, process, bystanderTTL)
	newLoad := func(prefix string) *load { return &load{client: process, op: c.op, prefix: prefix} }

	warmUp := newLoad("warm-up/") // opens the connections, which would lower the measured capacity
	warmUp.start(capacityCallers[c.op])
	first := warmUp.wait(t)

	measurement, began := newLoad("capacity/"), time.Now()
	measurement.startCallers(capacityCallers[c.op], func() bool { return time.Since(began) < capacityTime })
	measured := measurement.wait(t)
	capacity := float64(count(measured, completed)) / time.Since(began).Seconds()

	arrivals, began := newLoad("overload/"), time.Now()
	arrivals.arrive(overloadFactor*capacity, overloadTime)
	overload := arrivals.wait(t)
	took := time.Since(began)
	rate := float64(count(overload, completed)) / took.Seconds()

	t.Log(summary(overload, took))
	t.Logf("the capacity is %.1f jobs a second; under overload, %.1f were completed, or %.2f of it", capacity, rate, rate/capacity)
	if rate <= minCompletionRatio*capacity {
		t.Errorf("the rate of completed jobs is not above %v of the capacity", minCompletionRatio)
	}
	checkLoad(t, c, process, slices.Concat(first, measured, overload), mayRefuse)
}

// arrive starts calls at a constant rate for the given time, however many are in flight.
func (l *load) arrive(perSecond float64, d time.Duration) {
	began := time.Now()
	for i := range int(perSecond * d.Seconds()) {
		due := time.Duration(float64(i) / perSecond * float64(time.Second))
		time.Sleep(time.Until(began.Add(due)))
		l.start(1)
	}
}
