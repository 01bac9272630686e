package redisstore

import (
	"context"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// scan adds to names every name with the prefix whose lock key is a string.
func (s *Store) scan(ctx context.Context, prefix string, names []string) ([]string, error) {
	pattern := escapeGlob(s.keys.prefix+prefix) + "*" + escapeGlob(s.keys.suffix)
	var mu sync.Mutex
	scanServer := func(server redis.Cmdable) error {
		keys := server.ScanType(ctx, 0, pattern, indexBatch, "string").Iterator()
		for key := range keys.Vals(ctx) {
			// CheckName rejects auxiliary keys, which contain a control character.
			if name, ok := s.keys.name(key); ok && strings.HasPrefix(name, prefix) && lease.CheckName(name) == nil {
				mu.Lock()
				names = append(names, name)
				mu.Unlock()
			}
		}
		return keys.Err()
	}
	return bound.Call(ctx, func() (_ []string, err error) {
		if cluster := protocol.ClusterOf(s.client); cluster != nil {
			err = forEachSlotOwner(ctx, cluster, func(master *redis.Client) error { return scanServer(master) })
		} else {
			err = scanServer(s.client)
		}
		return names, s.explain(prefix, err)
	})
}
