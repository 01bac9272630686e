package etcdstore

import "time"

// A reservation is long and rarely renewed, so each leader change would start it again. Its record
// therefore has an end, Until, by the writer's clock. Like a seal, it is timed by its lease while the
// leader is unchanged, and ends by the reader's clock afterwards.
//
// Every renewal must rewrite that end. The stored record names no lease, so that a keep-alive alone
// cannot renew it; the liveness key has the lease.

func (c *storedClaim) isReservation() bool { return c.Until != 0 }

// reservedFor returns the time from now to the end of a reservation.
func (c *storedClaim) reservedFor(now time.Time) time.Duration {
	return time.UnixMicro(c.Until).Sub(now)
}

// endsByClock reports whether c is a reservation whose lease may have restarted, given the current
// term and cluster ID. A restore resets the term.
func (c *storedClaim) endsByClock(term, cluster uint64) bool {
	restored := c.Cluster != 0 && c.Cluster != cluster
	restarted := c.Term != term || restored
	return c.isReservation() && restarted
}
