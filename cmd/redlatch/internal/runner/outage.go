package runner

import (
	"time"

	"github.com/redlatch/redlatch/lease"
)

// stopMargin is how long before the end of trust the command is told to stop.
func (o *Options) stopMargin() time.Duration { return o.grace + o.margin() }

// SurvivableOutage returns how long the store can be unavailable before a command with the default
// grace period is stopped. It assumes the worst case, in which the outage begins when a renewal is
// due. It returns 0 if ttl is too short to run a command.
func SurvivableOutage(ttl time.Duration) time.Duration {
	o := NewOptions()
	o.TTL = ttl
	if o.fitGrace() != nil {
		return 0
	}
	var acquired lease.Instant
	order := lease.Keep(lease.Terms{TTL: ttl, StopMargin: o.stopMargin()}, acquired, ttl).Tick(acquired)
	return order.Stop.Sub(order.Renew)
}
