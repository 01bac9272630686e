package snapshot

import (
	"slices"

	"github.com/redlatch/redlatch/driver"
)

// Evicting returns the reports of the servers that are likely to evict locks.
func (s *Snapshot) Evicting() []driver.Eviction {
	return slices.DeleteFunc(slices.Clone(s.Eviction), func(e driver.Eviction) bool { return e.Risk != driver.RiskHigh })
}

// EvictionUnknown reports whether a server did not reveal its risk of eviction.
func (s *Snapshot) EvictionUnknown() bool {
	return slices.ContainsFunc(s.Eviction, func(e driver.Eviction) bool { return e.Risk == driver.RiskUnknown })
}
