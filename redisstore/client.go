package redisstore

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// conn is the application's client, or one connection borrowed from it.
type conn interface {
	redis.Cmdable
	Process(ctx context.Context, cmd redis.Cmder) error
}

// checkClient rejects clients that cannot provide mutual exclusion, also when a wrapper embeds them.
func checkClient(client any, o Options) error {
	const unsafeClient = " switches servers on its own when one is down, so two processes could hold the same lock: " +
		"use one server, Sentinel, Cluster, or a quorum of independent servers"
	v := reflect.Indirect(reflect.ValueOf(client))
	if !v.IsValid() {
		return errors.New("no client")
	}
	switch c := client.(type) {
	case interface{ Options() *redis.RingOptions }: // mutant: no-ring
		return errors.New("redis.Ring" + unsafeClient)
	case interface{ ActiveDatabaseID() int }: // the type exists only since go-redis 9.24
		return errors.New("redis.MultiDBClient" + unsafeClient)
	case *redis.ClusterClient:
		return checkCluster(c, o)
	}
	if v.Kind() != reflect.Struct {
		return nil
	}
	for field, value := range v.Fields() {
		if field.Anonymous && field.IsExported() && field.Type.Implements(reflect.TypeFor[redis.UniversalClient]()) && !value.IsZero() {
			return checkClient(value.Interface(), o)
		}
	}
	return nil
}

// isDirect reports whether the client is known to honor NoRetry. A wrapper may not.
func isDirect(client redis.UniversalClient) bool {
	switch client.(type) {
	case *redis.Client, *redis.ClusterClient:
		return true
	}
	return false
}

// neverResent is the result of sentOnce for a client with retries disabled.
const neverResent = time.Hour

// sentOnce returns the client's shortest retry backoff: a call that completes sooner was sent only
// once. It returns 0 if the backoff is unknown.
func sentOnce(client redis.UniversalClient) time.Duration {
	c, ok := client.(*redis.Client)
	switch {
	case !ok:
		return 0
	case c.Options().MaxRetries == 0:
		return neverResent
	}
	return c.Options().MinRetryBackoff
}

// behindSentinel reports whether the client finds its master through Sentinel.
func behindSentinel(c *redis.Client) bool { return c.Options().Addr == "FailoverClient" }

// canWatch reports whether Watch is safe to call. In older go-redis versions, it panics when it
// sets up a connection with streaming credentials.
func canWatch(client any) bool {
	if v := redis.Version(); !strings.HasPrefix(v, "9.23.") && v != "9.24.0" {
		return true
	}
	switch c := client.(type) {
	case interface{ Options() *redis.Options }:
		return c.Options().StreamingCredentialsProvider == nil
	case interface{ Options() *redis.ClusterOptions }:
		return c.Options().StreamingCredentialsProvider == nil
	}
	return true
}

// A singleClient is a *redis.Client, or a wrapper that embeds one.
type singleClient interface {
	redis.UniversalClient
	Options() *redis.Options
}

// borrow takes one connection from the client's pool until release is called. It uses Watch
// without keys because Client.Conn reads the client's options without their lock, which is a data
// race while other connections are being set up.
func borrow(c singleClient) (borrowed conn, release func()) {
	ready, stop := make(chan conn), make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		_ = c.Watch(context.Background(), func(tx *redis.Tx) error { // cannot fail without keys
			ready <- tx
			<-stop
			return nil
		})
	})
	return <-ready, func() {
		close(stop)
		wg.Wait()
	}
}
