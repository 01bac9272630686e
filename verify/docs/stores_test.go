package docs

import (
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/degrade"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/filestore"
	"github.com/redlatch/redlatch/quorum"
	"github.com/redlatch/redlatch/redisstore"
)

// The Sentinel, Redlock and fallback examples in the manual.
var _ = []any{behindSentinel, redlock, degraded}

func behindSentinel(sentinels []string) (driver.Store, error) {
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: "locks", SentinelAddrs: sentinels,
		DialTimeout: time.Second, ReadTimeout: time.Second, MaxRetries: -1, // give up quickly on an unresponsive Sentinel
	}).WithTimeout(5 * time.Second) // but not on a slow master
	var monitors []*redis.SentinelClient
	for _, addr := range sentinels {
		monitors = append(monitors, redis.NewSentinelClient(&redis.Options{Addr: addr, DialTimeout: time.Second, ReadTimeout: time.Second}))
	}
	store, err := redisstore.New(client, redisstore.Options{
		Replicas:      redisstore.AllReplicas,
		KnownReplicas: redisstore.SentinelReplicas("locks", monitors...),
	})
	return store, err
}

func redlock() (driver.Store, error) {
	var members []quorum.Member
	for _, addr := range []string{"redis-1:6379", "redis-2:6379", "redis-3:6379"} {
		store, err := redisstore.New(redis.NewClient(&redis.Options{Addr: addr}), redisstore.Options{})
		if err != nil {
			return nil, err
		}
		members = append(members, quorum.Member{Name: addr, Store: store})
	}
	return quorum.New(members, quorum.Options{})
}

func degraded(primary driver.Store) (driver.Store, error) {
	files, err := filestore.New("/var/lib/jobs/locks", filestore.Options{})
	if err != nil {
		return nil, err
	}
	store, err := degrade.New(primary, files, degrade.Options{})
	return store, err
}
