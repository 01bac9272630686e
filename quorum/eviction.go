package quorum

import (
	"context"

	"github.com/redlatch/redlatch/driver"
)

// Eviction implements [driver.EvictionReporter]. The risk of a member that does not implement it is
// unknown.
func (s *Store) Eviction(ctx context.Context) []driver.Eviction {
	reports := make([]driver.Eviction, len(s.members))
	s.each(ctx, func(ctx context.Context, i int, m *member) error {
		if reporter, ok := m.Store.(driver.EvictionReporter); ok {
			reports[i] = reporter.Eviction(ctx)[0] // a member is a single server
		}
		reports[i].Server = m.Name
		return nil
	})
	return reports
}
