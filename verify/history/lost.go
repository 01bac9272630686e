//go:build unix

package history

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// NeedlessLosses describes the holds that were lost while a healthy path to the service existed.
// lookBack is how long after its end a fault can still cause a loss, which is at least the TTL. An
// error means that the history is malformed.
func NeedlessLosses(records []Record, lookBack time.Duration) ([]string, error) {
	h, err := newIndex(records)
	if err != nil {
		return nil, err
	}
	outages := slices.DeleteFunc(slices.Clone(h.outages), func(s span) bool { return h.spared[s.from] })
	var losses []string
	for _, text := range slices.Sorted(maps.Keys(h.names)) {
		n := h.names[text]
		for _, c := range n.holds {
			if c.lost == 0 {
				continue
			}
			from := c.last - Instant(lookBack) // possibly before the call, because a lease can be older
			if h.undisturbed(c, from, c.lost) && !intersects(outages, from, c.lost) {
				losses = append(losses, fmt.Sprintf("%q: %s/%d, last trusted at %d (%s)", text, c.process, c.call, c.last, c.how))
			}
		}
	}
	return losses, nil
}

// undisturbed reports whether the call's process ran all that time, without an outage of its agent
// or its name.
func (h *index) undisturbed(c *call, from, to Instant) bool {
	outages := slices.Concat(h.agentOutages[c.process], h.names[c.name].outages)
	return h.processes[c.process].runsThrough(from, to) && !intersects(outages, from, to)
}

// wrongLosses finds the calls that were wrongly told of a loss, and those whose lock expired
// although nothing prevented its renewal.
func (h *index) wrongLosses(n *name) []Fault {
	var faults []Fault
	for _, c := range n.calls {
		var kind FaultKind
		switch report := c.report; {
		case report.Kind == Lapsed && h.couldRenew(c):
			kind = Unrenewed
		case report.Kind == Misread, report.Kind == LostEarly && !h.couldLoseEarly(c):
			kind = FalseLoss
			if !c.stamped {
				kind = Unowned
			}
		default:
			continue
		}
		after := time.Duration(c.report.At - c.began).Round(time.Millisecond)
		faults = append(faults, Fault{kind, c.name, fmt.Sprintf("%s/%d, %v after the call: %s", c.process, c.call, after, c.report.Note)})
	}
	return faults
}

// couldLoseEarly reports whether a fault explains a loss before the end of the lease.
func (h *index) couldLoseEarly(c *call) bool {
	return h.forgot(c.began, c.report.At) || h.split(c.began, c.report.At, c) ||
		intersects(h.agentOutages[c.process], c.began, c.report.At)
}

// A call shows that the machine ran and the service responded throughout if it never went without a
// stamp for more than its duration divided by silenceDivisor.
const silenceDivisor = 10

// couldRenew reports whether the service, the process and the machine were healthy from the start
// of the call until its report.
func (h *index) couldRenew(c *call) bool {
	from, to := c.began, c.report.At
	longestSilence := max(c.first-from, c.longestGap, to-c.last)
	responsive := c.stamped && longestSilence*silenceDivisor <= to-from
	return responsive && h.undisturbed(c, from, to) && !intersects(h.outages, from, to)
}
