package lines

import (
	"time"

	"github.com/redlatch/redlatch/lease"
)

const (
	// RestoreWindow is the uptime below which a server accepts the locks that it lost in a restart. It
	// is below COVERED_LIFE in lifetimes.lua, so the server still has every ticket that it has issued.
	RestoreWindow = 25 * time.Second

	// RestoreGrace is how long a process leaves holders to restore their locks before it acquires one.
	// go-redis can take a second to dial a server again.
	RestoreGrace = 2 * time.Second

	// UptimeError bounds the error of a server's uptime, which is a difference of whole seconds.
	UptimeError = time.Second
)

// MayRestore reports whether a restart can explain why a server lacks a hold. The server reported its
// uptime no later than now. It then decides, by what it knows about the name.
func MayRestore(p lease.Proof, uptime time.Duration, now lease.Instant) bool {
	if now >= p.Expires || uptime >= RestoreWindow {
		return false
	}
	unconfirmed := now.Sub(p.Acked)

	// Without renewals, a holder does not learn that another program has released its lock. Only a
	// recent ticket shows that a server which kept its data has had the lock.
	if p.NoRenew && unconfirmed >= RestoreWindow {
		return false
	}
	return uptime <= unconfirmed+UptimeError
}
