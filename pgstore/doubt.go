package pgstore

import (
	"maps"
	"sync"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// doubts lists the claims that may have a join in flight. Their releases need a tombstone:
//
//	A's join is delayed, and its connection fails
//	A joins again, works and releases the lock
//	the first join arrives and acquires the lock, which nobody releases
type doubts struct {
	mu      sync.Mutex
	until   map[string]lease.Instant // by claim ID
	pruneAt lease.Instant
}

// add records that a join of the claim got no response. The entry lasts at least as long as a
// tombstone would.
func (d *doubts) add(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()

	now := elapsed.Now()
	if d.until == nil {
		d.until = make(map[string]lease.Instant)
	}
	if now >= d.pruneAt {
		maps.DeleteFunc(d.until, func(_ string, until lease.Instant) bool { return until < now })
		d.pruneAt = now.Add(lease.Tombstone)
	}
	d.until[id] = now.Add(lease.Tombstone)
}

func (d *doubts) has(id string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	_, ok := d.until[id]
	return ok
}
