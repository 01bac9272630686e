package checkup

import (
	"context"
	"slices"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// A reading is one sample of a server's clock.
type reading struct {
	serverTime time.Time
	localTime  time.Time     // the local time halfway through the request, with its monotonic reading
	rtt        time.Duration // the sample is accurate to half of this
}

func (r reading) offset() time.Duration { return r.serverTime.Sub(r.localTime.Round(0)) } // compares wall clocks

// minReadings is the smallest useful number of readings.
const minReadings = 3

// readClock samples a clock repeatedly for the watch period, in order to detect steps.
func readClock(ctx context.Context, watch time.Duration, serverClock func(context.Context) (time.Time, error)) ([]reading, error) {
	const minInterval, maxReadings = 50 * time.Millisecond, 1000
	tick := time.NewTicker(max(minInterval, watch/maxReadings))
	defer tick.Stop()
	var all []reading
	for began := time.Now(); len(all) < minReadings || time.Since(began) < watch; {
		before := time.Now()
		serverTime, err := serverClock(ctx)
		if err != nil {
			return all, err
		}
		rtt := time.Since(before)
		all = append(all, reading{serverTime: serverTime, localTime: before.Add(rtt / 2), rtt: rtt})
		select {
		case <-tick.C:
		case <-ctx.Done():
			return all, ctx.Err()
		}
	}
	return all, nil
}

// closest returns the most accurate reading.
func closest(all []reading) reading {
	return slices.MinFunc(all, func(a, b reading) int { return int(a.rtt - b.rtt) })
}

// step returns the largest movement of the server's clock relative to the local clock that the
// round-trip times cannot explain.
func step(all []reading) time.Duration {
	first := closest(all)
	var most time.Duration
	for _, r := range all {
		moved := r.serverTime.Sub(first.serverTime) - r.localTime.Sub(first.localTime) // uses the local monotonic clock
		uncertainty := (r.rtt + first.rtt) / 2
		if moved.Abs()-uncertainty > most.Abs() {
			most = moved
		}
	}
	return most
}

// maxOffset is the largest clock offset that causes no warning.
const maxOffset = time.Second

func checkClock(f *Facts) Finding {
	if len(f.Clock) == 0 {
		return unknown("", "cannot read the server's clock: %v", f.ClockErr)
	}
	best := closest(f.Clock)
	period := f.Clock[len(f.Clock)-1].localTime.Sub(f.Clock[0].localTime)
	if s := step(f.Clock); s.Abs() > lease.Drift(f.Requirements.TTL) {
		return fail("slew the server's clock instead of stepping it: use chrony, with makestep only for the first updates",
			"the server's clock moved by %v more than this host's within %v: leases expire early or late by that amount", short(s), short(period))
	}
	direction := "ahead of"
	if best.offset() < 0 {
		direction = "behind"
	}
	if best.offset().Abs()-best.rtt/2 > maxOffset {
		return warn("synchronize the clocks of both hosts (chrony)",
			"the server's clock is %v %s this host's, +-%v: this shifts fences and the times in messages", short(best.offset().Abs()), direction, short(best.rtt/2))
	}
	if f.ClockErr != nil {
		return unknown("", "reading the server's clock failed after %v: %v", short(period), f.ClockErr)
	}
	return ok("%v %s this host, +-%v; no step within %v", short(best.offset().Abs()), direction, short(best.rtt/2), short(period))
}

const fixLatency = "use a longer --ttl, or a closer server"

// checkRTT compares the round-trip time with the TTL. Renewal starts after a third of the TTL, so a
// round trip of a sixth leaves time for a few retries.
func checkRTT(f *Facts) Finding {
	if len(f.Clock) == 0 {
		return unknown("", "no round trip could be measured: %v", f.ClockErr)
	}
	var all []time.Duration
	for _, r := range f.Clock {
		all = append(all, r.rtt)
	}
	slices.Sort(all)
	worst, median := all[len(all)-1], all[len(all)/2]
	const text = "median %v, maximum %v in %d round trips"
	ttl := f.Requirements.TTL
	renewalInterval := ttl / 3
	switch {
	case worst > renewalInterval:
		return fail(fixLatency, text+": a lease of %v cannot be renewed in time",
			short(median), short(worst), len(all), ttl)
	case worst > renewalInterval/2:
		return warn(fixLatency, text+": a lease of %v survives only one failed renewal",
			short(median), short(worst), len(all), ttl)
	case f.Requirements.quorum() && worst > f.Requirements.NodeTimeout/2:
		return warn("raise ?node_timeout=", text+": more than half of node_timeout (%v), after which this server's vote is not counted",
			short(median), short(worst), len(all), f.Requirements.NodeTimeout)
	case f.ClockErr != nil:
		return unknown("", "round trip %d failed: %v", len(all)+1, f.ClockErr)
	}
	return ok(text+"; the TTL is %v", short(median), short(worst), len(all), f.Requirements.TTL)
}

// short rounds d for display.
func short(d time.Duration) time.Duration {
	switch {
	case d.Abs() > time.Second:
		return d.Round(10 * time.Millisecond)
	case d.Abs() > time.Millisecond:
		return d.Round(10 * time.Microsecond)
	}
	return d.Round(time.Microsecond)
}
