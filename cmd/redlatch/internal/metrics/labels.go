package metrics

import (
	"maps"
	"strings"
	"time"
)

const (
	// overflow is the label value of everything beyond a limit.
	overflow = "*"

	// labelRetention is how long an unused label value keeps its place.
	labelRetention = 24 * time.Hour
)

// A labelSet admits a limited number of label values. A value keeps its place between scrapes, so
// short-lived names neither displace it nor create new series in every scrape.
type labelSet struct {
	limit    int
	lastUsed map[string]time.Time
}

func newLabelSet(limit int) labelSet { return labelSet{limit, make(map[string]time.Time)} }

// label returns name as a valid label value, or overflow if the set is full.
func (s labelSet) label(name string) string {
	name = strings.ToValidUTF8(name, "\uFFFD")
	if _, ok := s.lastUsed[name]; !ok && len(s.lastUsed) >= s.limit {
		return overflow
	}
	s.lastUsed[name] = time.Now()
	return name
}

// prefer admits names, and evicts other values to make room for them.
func (s labelSet) prefer(names []string) {
	preferred := make(map[string]bool, len(names))
	missing := 0
	for _, name := range names {
		preferred[name] = true
		if _, ok := s.lastUsed[name]; !ok {
			missing++
		}
	}
	for name := range s.lastUsed {
		if len(s.lastUsed)+missing > s.limit && !preferred[name] {
			delete(s.lastUsed, name)
		}
	}
	for _, name := range names {
		s.label(name)
	}
}

func (s labelSet) expire() {
	maps.DeleteFunc(s.lastUsed, func(_ string, used time.Time) bool { return time.Since(used) > labelRetention })
}

// group replaces everything after the first separator: orders/42 becomes orders/*.
func group(name string) string {
	if i := strings.IndexAny(name, "/:@"); i >= 0 {
		return name[:i+1] + "*"
	}
	return name
}
