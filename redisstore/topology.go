package redisstore

import (
	"context"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	probeKeys     = 256
	probeInterval = 10 * time.Second
)

// topology records whether one script can reach the keys of all names. A sharding proxy may route
// a script by its first key and ignore the others. A script for several names would then write
// locks to the wrong shard, where they exclude no other client.
type topology struct {
	mu          sync.Mutex
	singleUntil time.Time // when the last successful probe expires
	nextProbe   time.Time
}

// singleServer reports whether a recent probe found all keys on one server. It starts the next
// probe in the background when one is due.
func (s *Store) singleServer() bool {
	if _, ok := s.client.(*redis.Client); !ok || s.floor.perSlot.Load() {
		return false
	}
	t, now := &s.topology, time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.After(t.nextProbe) {
		t.nextProbe = now.Add(probeInterval)
		s.spawn(func() {
			ctx, cancel := context.WithTimeout(context.Background(), probeInterval)
			defer cancel()
			single, err := s.probe(ctx)
			t.mu.Lock()
			defer t.mu.Unlock()
			t.singleUntil = time.Time{}
			if single {
				t.singleUntil = now.Add(2 * probeInterval)
			} else if err == nil || serverCode(err) == "NOPERM" { // unlikely to change
				t.nextProbe = now.Add(time.Hour)
			}
		})
	}
	return now.Before(t.singleUntil)
}

// probe writes keys with different hash tags, one command each, and reports whether one script
// finds them all. The server must also report a run_id, which many proxies do not.
func (s *Store) probe(ctx context.Context) (single bool, err error) {
	if info, err := s.client.Info(ctx, "server").Result(); infoField(info, "run_id") == "" {
		return false, err
	}
	keys, pipe := make([]string, probeKeys), s.client.Pipeline()
	for i := range keys {
		keys[i] = s.keys.probe(i, s.process)
		pipe.Set(ctx, keys[i], "", 3*probeInterval)
	}
	if _, err := pipe.Exec(ctx); err != nil {
		return false, err
	}
	found, err := probeScript.runOnce(ctx, s.client, keys)
	return len(found) == 1 && found[0] == int64(probeKeys), err // mutant: probe-finds-all-keys
}
