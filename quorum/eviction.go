package quorum

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/vote"
)

// Eviction implements [driver.EvictionReporter]. The risk of a member that does not implement it is
// unknown. Once a majority has reported, the other members get a fifth of the remaining time, so
// that a hung one causes little delay.
func (s *Store) Eviction(ctx context.Context) []driver.Eviction {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	reports := make([]driver.Eviction, len(s.members))
	var reported atomic.Int64
	s.each(ctx, func(ctx context.Context, i int, m *member) error {
		if reporter, ok := m.Store.(driver.EvictionReporter); ok {
			reports[i] = reporter.Eviction(ctx)[0] // a member is a single server
		}
		reports[i].Server = m.Name
		count := int(reported.Add(1))
		if count == vote.Majority(len(s.members)) {
			deadline, _ := ctx.Deadline() // each sets one
			// The other members get a fifth of the remaining time.
			time.AfterFunc(time.Until(deadline)/5, cancel)
		}
		return nil
	})
	return reports
}
