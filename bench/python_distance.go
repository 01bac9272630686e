//go:build unix

package main

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// siteRoundTrip is the distance between two data centers.
const siteRoundTrip = 70 * time.Millisecond

// distantStores has the ways to share a lock between data centers. All workers are in the first one.
var distantStores = []crowdStore{
	{name: "redis", title: "Redis in another site", start: func(t testing.TB) string {
		return "redis://" + inAnotherSite(t, servertest.Redis(t, servertest.RedisConfig{}).Addr())
	}},
	{name: "replica", title: "local Redis that waits for a replica in another site", start: func(t testing.TB) string {
		return "redis://" + startMaster(t, siteRoundTrip).Addr()
	}},
	{name: "redlock", title: "Redlock in three sites", start: startDistantRedlock},
	{name: "etcd", title: "etcd in three sites, at a follower", start: func(t testing.TB) string {
		cluster := servertest.Etcd(t, servertest.EtcdConfig{Members: 3, PeerProxy: true})
		cluster.SetPeerLatency(siteRoundTrip / 2)
		return "etcd://" + cluster.Follower().Addr()
	}},
	{name: "postgres", title: "PostgreSQL in another site", start: func(t testing.TB) string {
		db := startPostgres(t)
		return db.url(inAnotherSite(t, db.addr), "public")
	}},
	{name: "mysql", title: "MariaDB in another site", start: func(t testing.TB) string {
		db := startMySQL(t)
		return db.url(inAnotherSite(t, db.addr), "test")
	}},
}

// inAnotherSite returns the address of a proxy that adds siteRoundTrip to the path to addr.
func inAnotherSite(t testing.TB, addr string) string {
	return servertest.NewLink(t, addr, siteRoundTrip/2).Addr()
}

func startDistantRedlock(t testing.TB) (url string) {
	start := func() string { return servertest.Redis(t, servertest.RedisConfig{Remembers: true}).Addr() }
	return "redlock://" + strings.Join([]string{start(), inAnotherSite(t, start()), inAnotherSite(t, start())}, ",")
}

func distanceName(store crowdStore) string { return "python-distance-" + store.name }

// distanceScenarios lists one scenario for each of distantStores. The metric describes 8 processes. A
// test can use fewer.
func distanceScenarios(processes int) (all []scenario) {
	for _, store := range distantStores {
		title := store.title + ": one name held for 5 ms, 70 ms between sites"
		all = append(all, named(distanceName(store), title, store.distanceScenario(processes), goal{client: store.title, metric: failed}))
	}
	return all
}

func (store crowdStore) distanceScenario(processes int) scenario {
	return scenario{columns: []metric{waitP50, fewPatient, failed}, base: store.title, maxRounds: 1, open: func(s server) ([]contender, error) {
		children, err := store.startCrowd(s, processes, []string{ours})
		if err != nil {
			return nil, err
		}
		round := func(d time.Duration) (figures, error) { return distanceRound(children, 25*d) }
		return []contender{{client: store.title, round: round}}, nil
	}}
}

// distanceRound measures one process for d, and then all of them.
func distanceRound(children []*child, d time.Duration) (figures, error) {
	phase := briefHolds(ours, 0)
	alone, err := phase.run(children[:1], d)
	if err != nil {
		return nil, err
	}
	crowd, err := phase.run(children, d)
	if err != nil {
		return nil, err
	}
	var waits []time.Duration
	for _, h := range alone.Holds {
		waits = append(waits, h.Acquired-h.Requested)
	}
	var failure error
	if texts := slices.Concat(alone.Errors, crowd.Errors); len(texts) > 0 {
		failure = errors.New(texts[0])
	}
	return withFailure(figures{waitP50: percentile(waits, 0.5), fewPatient: rateWithin(crowd.Holds, d)}, failure)
}

func distanceColumns() (all []column) {
	headings := map[metric]string{waitP50: "acquiring a free lock", fewPatient: "8 processes, one lock: locks/s"}
	for _, m := range []metric{waitP50, fewPatient} {
		for _, store := range distantStores {
			all = append(all, column{heading: headings[m], scenario: distanceName(store), metric: m})
		}
	}
	return all
}
