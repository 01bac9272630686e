package redisstore_test

import (
	"log"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/redisstore"
)

// This store waits for every replica that the Sentinels know, so that a failover loses no lock.
func ExampleNew_sentinel() {
	sentinels := []string{"sentinel-1:26379", "sentinel-2:26379", "sentinel-3:26379"}
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: "locks", SentinelAddrs: sentinels,
		DialTimeout: time.Second, ReadTimeout: time.Second, MaxRetries: -1, // give up quickly on an unresponsive Sentinel
	}).WithTimeout(5 * time.Second) // but not on a slow master
	var monitors []*redis.SentinelClient
	for _, addr := range sentinels {
		monitors = append(monitors, redis.NewSentinelClient(&redis.Options{Addr: addr, DialTimeout: time.Second, ReadTimeout: time.Second}))
	}
	store, err := redisstore.New(client, redisstore.Options{Replicas: redisstore.AllReplicas, Sentinels: monitors, Service: "locks"})
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
}
