package main

import (
	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/redisstore"
)

// keyed is a Redis store, with or without scripts.
type keyed interface {
	driver.Store
	Keys(name string) []redisstore.Key
	Rights() []redisstore.Right
}

// redisConn is a Redis client and the store that uses it, for diagnostics.
type redisConn struct {
	redis.UniversalClient

	store     keyed
	options   redisstore.Options
	sentinels []*redis.SentinelClient
	close     func()
}

// connectRedis opens u without dialing. For Redlock, u must be one of storeurl.URL.Servers.
func (a *app) connectRedis(u storeurl.URL) (*redisConn, error) {
	if u.Kind == storeurl.Redlock {
		u.Kind, u.Hosts = storeurl.Redis, nil
	}
	c := new(redisConn)
	conn, err := a.connect(u, func(options any) { c.options = *options.(*redisstore.Options) })
	if err != nil {
		return nil, err
	}
	c.UniversalClient, c.store = conn.Client.(redis.UniversalClient), conn.Store.(keyed)
	c.sentinels, c.close = conn.Sentinels.([]*redis.SentinelClient), func() { _ = conn.Close() }
	return c, nil
}

// connectAnyRedis is like connectRedis, but picks one server of a Redlock URL. All of them use the
// same keys and permissions.
func (a *app) connectAnyRedis(u storeurl.URL) (*redisConn, error) {
	if u.Kind == storeurl.Redlock {
		u = u.Servers()[0]
	}
	return a.connectRedis(u)
}

// storeOn returns a store like c.store on one node of a cluster.
func (c *redisConn) storeOn(node *redis.Client) (keyed, error) {
	if _, plain := c.store.(*redisstore.Plain); plain {
		return redisstore.NewPlain(node, c.options)
	}
	return redisstore.New(node, c.options)
}
