// Package testclient has wrappers around go-redis clients, for the tests of redisstore.
//
// The compiler generates thousands of methods for each type that embeds a client. In a test file,
// that would add seconds to every build of the tests, and each mutant needs its own build.
package testclient

import (
	"context"

	"github.com/redis/go-redis/v9"
)

// Wrapper embeds a client as an interface.
type Wrapper struct{ redis.UniversalClient }

// Ring embeds a ring as a pointer.
type Ring struct{ *redis.Ring }

// Cluster embeds a cluster client as a pointer.
type Cluster struct{ *redis.ClusterClient }

// Unexported returns a wrapper whose embedded field is not exported.
func Unexported(c redis.UniversalClient) redis.UniversalClient {
	type inner = Wrapper
	return struct{ inner }{inner{c}}
}

// MultiDB has the method that identifies go-redis's MultiDBClient.
type MultiDB struct{ *redis.Client }

func (MultiDB) ActiveDatabaseID() int { return 0 }

// LargePool is a client that only reports its connections, and has an empty INFO.
type LargePool struct{ redis.UniversalClient }

func (LargePool) PoolStats() *redis.PoolStats { return &redis.PoolStats{TotalConns: 100} }

func (LargePool) Info(context.Context, ...string) *redis.StringCmd {
	return redis.NewStringResult("", nil)
}
