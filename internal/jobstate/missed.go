package jobstate

import (
	"slices"
	"time"
)

// maxMissed limits the result of Missed.
const maxMissed = 1000

// span is a time during which no success was needed.
type span struct{ from, to time.Time }

// Missed returns the expected times between from and to that no success met in time, oldest first.
// They are scheduled times, or the ends of intervals. It omits those that a skip or a pause excuses,
// begins at the oldest of Runs or when the expectation last changed, and returns at most 1,000.
func (h *History) Missed(from, to time.Time) (missed []time.Time) {
	if !h.Monitored() {
		return nil
	}
	expected := h.expectedAfter(later(h.Runs[len(h.Runs)-1].Start, h.changed))
	for _, met := range h.satisfied() {
		at := h.advance(expected, from)
		for at.Add(h.Within).Before(met.from) && !at.After(to) && len(missed) < maxMissed {
			if i := slices.IndexFunc(h.pauses, func(p Pause) bool { return p.covers(at) }); i >= 0 {
				at = h.expectedAfter(h.pauses[i].Until)
				continue
			}
			missed = append(missed, at)
			at = h.expectedAfter(at.Add(-h.ahead))
			if h.Schedule != nil {
				expected = at // a run that overran ends its span before the times that it caused to be missed
			}
		}
		expected = later(expected, met.to)
	}
	return missed
}

// satisfied returns the spans from each success or skip to the next expected time, oldest first.
// The last begins at Now.
func (h *History) satisfied() (spans []span) {
	for _, r := range h.Runs {
		if r.Outcome == Succeeded {
			spans = append(spans, span{r.End(), h.expectedAfterSuccess(r)})
		}
	}
	for _, skips := range h.skips {
		spans = append(spans, span{skips.from, h.expectedAfter(skips.to)})
	}
	if !h.Excused.IsZero() { // a stored history can have only the latest skip
		spans = append(spans, span{h.Excused, h.expectedAfter(h.Excused)})
	}
	spans = slices.DeleteFunc(spans, func(s span) bool { return s.from.After(h.Now) })
	slices.SortFunc(spans, func(a, b span) int { return a.from.Compare(b.from) })
	return append(spans, span{from: h.Now})
}

// advance returns the first of the expected times from at onward that is not before from.
func (h *History) advance(at, from time.Time) time.Time {
	switch {
	case !at.Before(from):
		return at
	case h.Schedule != nil:
		return h.Schedule.Next(from.Add(-time.Nanosecond))
	}
	return at.Add((from.Sub(at) + h.Expect - 1).Truncate(h.Expect))
}
