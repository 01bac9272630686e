// Package redisurl registers the Redis and Valkey URL schemes with [github.com/redlatch/redlatch/stores.Open].
// Import it for its side effect.
//
//	redis://[user:password@]host[:6379][/db]
//	redis+unix:///run/redis.sock
//	redis+sentinel://host1,host2,host3/SERVICE[/db]
//	redis+cluster://host1,host2,host3
//	redlock://host1,host2,host3
//
// For TLS, write rediss or redlocks. The underlying store is a *redisstore.Store, a
// *redisstore.Plain with plain=true, or a *quorum.Store for Redlock. A parameter such as
// max_connections or pool_size limits the connections to each server.
package redisurl

import (
	"context"

	"github.com/redlatch/redlatch/internal/opener"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/quorum"
	"github.com/redlatch/redlatch/redisstore"
)

func init() {
	opener.Register(open, storeurl.Redis, storeurl.Sentinel, storeurl.Cluster)
	opener.Register(openRedlock, storeurl.Redlock)
}

func open(_ context.Context, u storeurl.URL, o opener.Options) (*opener.Conn, error) {
	c := newClient(o, u)
	budget := budgetFor(u)
	options := redisstore.Options{
		Prefix: u.Prefix, NoPrefix: u.HasPrefix && u.Prefix == "", KeyTemplate: u.KeyTemplate,
		Replicas: u.Replicas, Sentinels: c.sentinels, Service: u.Service, AcceptEviction: u.AcceptEviction,
		Poll: budget.poll, SlotSubscriptions: budget.slotSubscriptions, NoRestore: u.NoRestore,
	}
	o.Configure(&options)
	conn := &opener.Conn{Client: c.UniversalClient, Sentinels: c.sentinels, CloseClient: c.close}
	var err error
	if u.Plain {
		conn.Store, err = redisstore.NewPlain(c.UniversalClient, options)
	} else {
		conn.Store, err = redisstore.New(c.UniversalClient, options)
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return conn, nil
}

func openRedlock(ctx context.Context, u storeurl.URL, o opener.Options) (_ *opener.Conn, err error) {
	var conns []*opener.Conn
	defer func() {
		if err != nil {
			for _, conn := range conns {
				_ = conn.Close()
			}
		}
	}()
	var members []quorum.Member
	for _, server := range u.Servers() {
		server.Replicas = storeurl.NoReplicas // a majority of the servers protects the lock
		conn, err := open(ctx, server, o)
		if err != nil {
			return nil, err
		}
		conns = append(conns, conn)
		members = append(members, quorum.Member{Name: server.Addr, Store: conn.Store})
	}
	store, err := quorum.New(members, quorum.Options{NodeTimeout: u.NodeTimeout, LongestTTL: u.LongestTTL})
	if err != nil {
		return nil, err
	}
	return &opener.Conn{Store: store, CloseClient: func() {
		for _, conn := range conns {
			conn.CloseClient() // the quorum closes its members' stores
		}
	}}, nil
}
