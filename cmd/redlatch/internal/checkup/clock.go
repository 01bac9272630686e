package checkup

import (
	"context"
	"slices"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// reading is a look at a server's clock and, before and after it, at our own.
type reading struct {
	theirs time.Time
	ours   time.Time     // in the middle of the two; its monotonic part too
	rtt    time.Duration // between them: theirs is known to half of it
}

func (r reading) offset() time.Duration { return r.theirs.Sub(r.ours.Round(0)) } // of the wall clocks

// least are the readings without which nothing can be said.
const least = 3

// readClock reads a clock again and again for that long: a step of it can be seen only while
// somebody looks.
func readClock(ctx context.Context, watch time.Duration, ask func(context.Context) (time.Time, error)) ([]reading, error) {
	tick := time.NewTicker(max(50*time.Millisecond, watch/1000))
	defer tick.Stop()
	var all []reading
	for began := time.Now(); len(all) < least || time.Since(began) < watch; {
		before := time.Now()
		theirs, err := ask(ctx)
		if err != nil {
			return all, err
		}
		rtt := time.Since(before)
		all = append(all, reading{theirs, before.Add(rtt / 2), rtt})
		select {
		case <-tick.C:
		case <-ctx.Done():
			return all, ctx.Err()
		}
	}
	return all, nil
}

// closest is the reading that knows most.
func closest(all []reading) reading {
	return slices.MinFunc(all, func(a, b reading) int { return int(a.rtt - b.rtt) })
}

// step is by how much the clock has surely moved otherwise than ours, at the most: for two
// readings, what is between them there and what is between them here, less what is not
// known of each.
func step(all []reading) time.Duration {
	first := closest(all)
	var most time.Duration
	for _, r := range all {
		moved := r.theirs.Sub(first.theirs) - r.ours.Sub(first.ours) // by our monotonic clock
		doubt := (r.rtt + first.rtt) / 2
		if moved.Abs()-doubt > most.Abs() {
			most = moved
		}
	}
	return most
}

// Beyond it a clock is wrong, and not only a little late.
const muchOffset = time.Second

func checkClock(f *Facts) Finding {
	if len(f.Clock) == 0 {
		return unknown("", "cannot read the server's clock: %v", f.ClockErr)
	}
	best := closest(f.Clock)
	over := f.Clock[len(f.Clock)-1].ours.Sub(f.Clock[0].ours)
	if s := step(f.Clock); s.Abs() > lease.Drift(f.Requirements.TTL) {
		return fail("let the server's clock be slewed and not stepped: chrony, with makestep for the first updates only",
			"the server's clock moved by %v more than ours within %v: leases end early or late by that", short(s), short(over))
	}
	direction := "ahead of"
	if best.offset() < 0 {
		direction = "behind"
	}
	if best.offset().Abs()-best.rtt/2 > muchOffset {
		return warn("keep the clocks of both hosts right (chrony)",
			"the server's clock is %v %s ours, +-%v: fences follow it, and times in messages are off by that", short(best.offset().Abs()), direction, short(best.rtt/2))
	}
	if f.ClockErr != nil {
		return unknown("", "reading the server's clock failed after %v: %v", short(over), f.ClockErr)
	}
	return ok("%v %s ours, +-%v; no step within %v", short(best.offset().Abs()), direction, short(best.rtt/2), short(over))
}

// checkRTT: a lease is renewed when a third of it is over, so a round trip of a sixth leaves
// room for a few that are lost.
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
	const text = "a round trip takes %v, %v at worst of %d"
	switch ttl := f.Requirements.TTL; {
	case worst > ttl/3:
		return fail("use longer leases (--ttl), or a server that is nearer", text+": a lease of %v cannot be renewed in time",
			short(median), short(worst), len(all), ttl)
	case worst > ttl/6:
		return warn("use longer leases (--ttl), or a server that is nearer", text+": a lease of %v has room for one renewal that is lost",
			short(median), short(worst), len(all), ttl)
	case f.Requirements.quorum() && worst > f.Requirements.NodeTimeout/2:
		return warn("raise ?node_timeout=", text+": more than half of node_timeout, %v, after which this server's vote is missed",
			short(median), short(worst), len(all), f.Requirements.NodeTimeout)
	case f.ClockErr != nil:
		return unknown("", "round trip %d failed: %v", len(all)+1, f.ClockErr)
	}
	return ok(text+"; a lease is %v", short(median), short(worst), len(all), f.Requirements.TTL)
}

// short leaves out what nobody can read.
func short(d time.Duration) time.Duration {
	switch {
	case d.Abs() > time.Second:
		return d.Round(10 * time.Millisecond)
	case d.Abs() > time.Millisecond:
		return d.Round(10 * time.Microsecond)
	}
	return d.Round(time.Microsecond)
}
