package pgstore

import (
	"sync"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// busyPeriod is how long a competing commit shows that the server works. It covers the call that
// lost to the commit, and a call that waits behind that one.
const busyPeriod = 2 * lease.CallTimeout

// contention tells a busy server from one that is down. It applies to all calls of a Store, because
// a call can spend all its time waiting for the connection of a contended update.
type contention struct {
	mu        sync.Mutex
	busyUntil lease.Instant
}

// recordLostRace records that an update of r has lost a race. The period is counted from the row's
// last write, because a server that cannot commit also keeps rows locked.
func (c *contention) recordLostRace(r row) {
	age := time.Duration(max(r.server.clock-r.at, 0)) * time.Microsecond
	c.mu.Lock()
	defer c.mu.Unlock()

	c.busyUntil = max(c.busyUntil, elapsed.Now().Add(busyPeriod-age))
}

// busy reports whether other clients' writes explain a timeout.
func (c *contention) busy() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	return elapsed.Now() < c.busyUntil
}
