package redisstore

import (
	"maps"
	"slices"
	"sync"

	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// shards holds a cluster's subscribers. A script can count only the subscribers on its own master,
// so each slot with local waiters needs its own connection. Beyond the limit, waiters poll.
//
// Sharded channels require Redis 7. On older servers the subscription fails and waiters poll.
type shards struct {
	mu          sync.Mutex
	subscribers map[uint16]*subscriber
	running     int
	most        int
}

const maxShards = 64 // connections

// subscriberFor returns the subscriber that receives the name's grants.
func (s *Store) subscriberFor(name string) *subscriber {
	if protocol.ClusterOf(s.client) == nil {
		return &s.subscriber
	}
	s.shards.mu.Lock()
	defer s.shards.mu.Unlock()

	at := slot(s.keys.lock(name))
	in := s.shards.subscribers[at]
	if in == nil {
		in = &subscriber{s: s, idle: s.subscriber.idle, silence: s.subscriber.silence, channel: s.keys.shardChannel(at, s.process), sharded: true, slot: at}
		s.shards.subscribers[at] = in
	}
	return in
}

// begin counts a new subscription. It returns false at the limit.
func (h *shards) begin() bool {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.running >= h.most {
		return false
	}
	h.running++
	return true
}

func (h *shards) end() {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.running--
}

func (h *shards) close() {
	h.mu.Lock()
	subscribers := slices.Collect(maps.Values(h.subscribers))
	h.mu.Unlock()

	for _, in := range subscribers {
		in.close()
	}
}
