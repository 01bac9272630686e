package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/checkup"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/redisstore"
)

// servers are those that keep the locks of a URL, each to be examined by itself, and what is
// found of those that stand before them, or of all of them together.
func (a *app) servers(u storeurl.URL, terms checkup.Requirements) (found []checkup.Finding, all []checkup.Server, done func(), err error) {
	switch u.Kind {
	case storeurl.Redlock:
		return a.independent(u, terms)
	case storeurl.Sentinel:
		return a.watched(u, terms)
	case storeurl.Cluster:
		return a.masters(u, terms)
	}
	c, err := a.connectRedis(u)
	if err != nil {
		return nil, nil, nil, err
	}
	return nil, []checkup.Server{server(u.Addr, c, terms)}, c.close, nil
}

func server(name string, c *redisConn, terms checkup.Requirements) checkup.Server {
	client, _ := c.UniversalClient.(*redis.Client) // of all but a cluster
	return checkup.Server{Name: name, Client: client, Store: c.store, Rights: c.store.Rights(), Requirements: terms}
}

func (a *app) independent(u storeurl.URL, terms checkup.Requirements) (_ []checkup.Finding, all []checkup.Server, done func(), err error) {
	var closes []func()
	done = func() {
		for _, f := range closes {
			f()
		}
	}
	for _, one := range u.Servers() {
		c, err := a.connectRedis(one)
		if err != nil {
			done()
			return nil, nil, nil, err
		}
		closes = append(closes, c.close)
		all = append(all, server(one.Addr, c, terms))
	}
	return nil, all, done, nil
}

// watched is the master that Sentinels name, and what each of them says of it.
func (a *app) watched(u storeurl.URL, terms checkup.Requirements) ([]checkup.Finding, []checkup.Server, func(), error) {
	every := u
	every.Replicas = redisstore.AllReplicas // for which the Sentinels are asked one by one
	asked, err := a.connectRedis(every)
	if err != nil {
		return nil, nil, nil, err
	}
	defer asked.close()
	c, err := a.connectRedis(u)
	if err != nil {
		return nil, nil, nil, err
	}
	watchers := make([]checkup.SentinelStatus, len(asked.sentinels))
	for i, s := range asked.sentinels {
		watchers[i] = checkup.GatherSentinel(context.Background(), u.Hosts[i], s, u.Service)
	}
	terms.Sentinel = true
	return checkup.Sentinels(watchers, terms), []checkup.Server{server(u.Service, c, terms)}, c.close, nil
}

// masters are those of a cluster, and what one of them says of the whole.
func (a *app) masters(u storeurl.URL, terms checkup.Requirements) (found []checkup.Finding, all []checkup.Server, done func(), err error) {
	c, err := a.connectRedis(u)
	if err != nil {
		return nil, nil, nil, err
	}
	var closes []func() error
	done = func() {
		for _, f := range closes {
			_ = f()
		}
		c.close()
	}
	cluster, ok := c.UniversalClient.(*redis.ClusterClient)
	if !ok {
		done()
		return nil, nil, nil, internal("the client of a cluster is a %T", c.UniversalClient)
	}
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
	defer cancel()
	clients, err := mastersOf(ctx, cluster)
	if err != nil {
		if _, known := c.store.Inspect(ctx, "doctor"); known != nil {
			err = known // with its kind, which the client does not tell
		}
		return []checkup.Finding{{Check: "cluster", Result: checkup.Fail, Err: err}}, nil, done, nil
	}
	terms.Cluster = true
	for _, client := range clients {
		// A store on that server alone, to ask who it is; its keys are spread over all of them.
		one, err := c.storeOn(client)
		if err != nil {
			done()
			return nil, nil, nil, usage("%s: %v", u.Redacted(), err)
		}
		closes = append(closes, one.Close)
		all = append(all, checkup.Server{Name: client.Options().Addr, Client: client, Store: one, Rights: c.store.Rights(), Requirements: terms})
	}
	info, after, err := aboutCluster(ctx, clients)
	return append(checkup.Cluster(info, err, after, terms), checkup.Lock(ctx, c.store), checkup.Shards(ctx, cluster, c.store.Rights())), all, done, nil
}

// aboutCluster is what the first master that answers says of all: CLUSTER INFO, and how long a
// master is silent until a replica takes its place; 0: it is not told.
func aboutCluster(ctx context.Context, masters []*redis.Client) (info string, silence time.Duration, err error) {
	for _, c := range masters {
		one, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if info, err = c.ClusterInfo(one).Result(); err != nil {
			continue
		}
		timeout := c.ConfigGet(one, "cluster-node-timeout").Val()["cluster-node-timeout"]
		silence, _ = time.ParseDuration(timeout + "ms")
		return info, silence, nil
	}
	return "", 0, err
}

func mastersOf(ctx context.Context, c *redis.ClusterClient) ([]*redis.Client, error) {
	each := make(chan *redis.Client)
	failed := make(chan error, 1)
	go func() {
		failed <- c.ForEachMaster(ctx, func(_ context.Context, one *redis.Client) error {
			each <- one
			return nil
		})
		close(each)
	}()
	var all []*redis.Client
	for one := range each {
		all = append(all, one)
	}
	if err := <-failed; err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, errors.New("the cluster has no masters")
	}
	slices.SortFunc(all, func(x, y *redis.Client) int { return strings.Compare(x.Options().Addr, y.Options().Addr) })
	return all, nil
}
