package etcdstore

import "sync"

// A span is a lower bound on the tickets of a lock's current and future claims. Reads start there,
// because etcd scans deleted keys until it is compacted. The zero span covers all tickets.
//
// Only a committed join establishes a span. A read cannot: another client's join with a lower
// ticket may be in flight, and only a write to the ticket key makes that join fail.
type span struct {
	ticket  uint64
	created int64 // creation revision of the ticket key; the span is void once that key is gone
	free    bool  // the last join found the lock free

	contended bool // the last join was queued or refused
}

// spanCache holds the spans of recently used locks. A missing entry only costs a longer scan.
type spanCache struct {
	mu    sync.Mutex
	spans map[keyspace]span
}

const maxSpans = 1000

func (c *spanCache) get(k keyspace) span {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.spans[k]
}

func (c *spanCache) set(k keyspace, at span) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setLocked(k, at)
}

func (c *spanCache) setContended(k keyspace, contended bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if at := c.spans[k]; at.contended != contended {
		at.contended = contended
		c.setLocked(k, at)
	}
}

func (c *spanCache) setLocked(k keyspace, at span) {
	if c.spans == nil || len(c.spans) >= maxSpans {
		c.spans = make(map[keyspace]span)
	}
	c.spans[k] = at
}

// released advances the span if it starts at the released ticket.
func (c *spanCache) released(k keyspace, ticket uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if at, ok := c.spans[k]; ok && at.ticket == ticket {
		at.ticket++
		c.spans[k] = at
	}
}
