package zkstore

import (
	"sync"
)

const (
	maxCachedNodes = 1000
	maxCachedBytes = 4 << 20
)

// A nodeCache keeps uncontended nodes as this session wrote them, so that the next update can skip
// the read. An entry is only a guess: it is used for a conditional write, never for a response.
type nodeCache struct {
	mu    sync.Mutex
	nodes map[string]snapshot // by path
	size  int
}

func (c *nodeCache) put(path string, s snapshot) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.nodes == nil || len(c.nodes) >= maxCachedNodes || c.size >= maxCachedBytes {
		c.nodes, c.size = make(map[string]snapshot), 0
	}
	c.size += len(s.data) - len(c.nodes[path].data)
	c.nodes[path] = s
}

// take removes and returns the entry for path.
func (c *nodeCache) take(path string) (snapshot, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	s, ok := c.nodes[path]
	c.size -= len(s.data)
	delete(c.nodes, path)
	return s, ok
}
