//go:build unix

package history

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// NeedlessLosses describes the holds that were lost while a healthy path to the service existed. ttl
// is the length of their leases. An error means that the history is malformed.
func NeedlessLosses(records []Record, ttl time.Duration) ([]string, error) {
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
			from := c.last - Instant(ttl) // the last lease began no earlier, but possibly before the call
			during := func(s span) bool { return s.from <= c.lost && from <= cmp.Or(s.to, c.lost) }
			if h.processes[c.process].runsThrough(from, c.lost) && !slices.ContainsFunc(outages, during) && !slices.ContainsFunc(n.outages, during) {
				losses = append(losses, fmt.Sprintf("%q: %s/%d, last trusted at %d (%s)", text, c.process, c.call, c.last, c.how))
			}
		}
	}
	return losses, nil
}
