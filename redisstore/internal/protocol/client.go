package protocol

import (
	"context"
	"errors"
	"reflect"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// Conn is the application's client, or one connection borrowed from it.
type Conn interface {
	redis.Cmdable
	Process(ctx context.Context, cmd redis.Cmder) error
}

// ClientKind describes the go-redis client that the application's client is or embeds. If Single and
// Cluster are both nil, it is an unknown implementation, which is assumed to use one server.
type ClientKind struct {
	Single  *redis.Client
	Cluster *redis.ClusterClient

	Direct   bool // not wrapped, so it is known to honor NoRetry
	Sentinel bool // it finds its master through Sentinel

	// ResentAfter is the shortest retry backoff: a call that completes sooner was sent only once. It is 0
	// for a wrapper, which may retry on its own.
	ResentAfter time.Duration
}

// ReadTimeout returns the read timeout of a client of one server, or 0 if it is unknown.
func (k ClientKind) ReadTimeout() time.Duration {
	if k.Single == nil {
		return 0
	}
	return k.Single.Options().ReadTimeout
}

// NeverResent is the value of [ClientKind].ResentAfter for a client with retries disabled.
const NeverResent = time.Hour

// Classify returns the client's kind. It rejects clients that cannot provide mutual exclusion.
func Classify(client any) (ClientKind, error) {
	const unsafeClient = " switches servers on its own when one is down, so two processes could hold the same lock: " +
		"use one server, Sentinel, Cluster, or a quorum of independent servers"
	v := reflect.Indirect(reflect.ValueOf(client))
	if !v.IsValid() {
		return ClientKind{}, errors.New("no client")
	}
	switch c := client.(type) {
	case interface{ Options() *redis.RingOptions }:
		return ClientKind{}, errors.New("redis.Ring" + unsafeClient)
	case interface{ ActiveDatabaseID() int }: // an interface, because the type is experimental
		return ClientKind{}, errors.New("redis.MultiDBClient" + unsafeClient)
	case *redis.ClusterClient:
		r := c.Options()
		return ClientKind{Cluster: c, Direct: true, ResentAfter: min(r.MinRetryBackoff, r.MaxRetryBackoff)}, checkCluster(c)
	case *redis.Client:
		r := c.Options()
		kind := ClientKind{Single: c, Direct: true, Sentinel: r.Addr == "FailoverClient", ResentAfter: min(r.MinRetryBackoff, r.MaxRetryBackoff)}
		if r.MaxRetries == 0 {
			kind.ResentAfter = NeverResent
		}
		return kind, nil
	}
	inner := embeddedClient(v)
	if inner == nil {
		return ClientKind{}, nil
	}
	kind, err := Classify(inner)
	kind.Direct, kind.ResentAfter = false, 0
	return kind, err
}

// embeddedClient returns the client that a wrapper embeds, or nil.
func embeddedClient(wrapper reflect.Value) any {
	if wrapper.Kind() != reflect.Struct {
		return nil
	}
	addressable := reflect.New(wrapper.Type()).Elem()
	addressable.Set(wrapper)
	for field, value := range addressable.Fields() {
		if field.Anonymous && field.Type.Implements(reflect.TypeFor[redis.UniversalClient]()) && !value.IsZero() {
			// Value.Interface panics for a field whose type is not exported.
			return reflect.NewAt(field.Type, value.Addr().UnsafePointer()).Elem().Interface()
		}
	}
	return nil
}

// wrappedCluster is an application's wrapper together with the cluster client inside it. Commands
// go through the wrapper, unless they need a specific node.
type wrappedCluster struct {
	redis.UniversalClient
	cluster *redis.ClusterClient
}

// Wrap returns the client to send commands through. [ClusterOf] finds the cluster behind it.
func (k ClientKind) Wrap(client redis.UniversalClient) redis.UniversalClient {
	if k.Cluster != nil && !k.Direct {
		return &wrappedCluster{client, k.Cluster}
	}
	return client
}

// ClusterOf returns the cluster client behind the result of [ClientKind.Wrap], or nil.
func ClusterOf(client Conn) *redis.ClusterClient {
	if w, ok := client.(*wrappedCluster); ok {
		return w.cluster
	}
	c, _ := client.(*redis.ClusterClient)
	return c
}

// Borrow takes one connection from the client's pool until release is called. It uses Watch
// without keys because Client.Conn reads the client's options without their lock, which is a data
// race while other connections are being set up.
func Borrow(c *redis.Client) (borrowed Conn, release func()) {
	ready, stop := make(chan Conn), make(chan struct{})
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
