package redisstore

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/lines"
	"github.com/redlatch/redlatch/internal/redisinfo"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// identity detects a restart or failover of one server, so that holders and waiters check their claims
// without waiting for the next renewal.
type identity struct {
	s      *Store
	server protocol.Conn
	master *redis.Client // the same as server on a Cluster, and otherwise nil

	disconnected atomic.Bool  // a connection has failed since the last response to a query
	graceEnd     atomic.Int64 // a lease.Instant, before which the Store does not acquire; see restart.go

	mu       sync.Mutex
	node     string // the last run_id seen, or ""
	checking bool
	denied   bool // the user has no permission for INFO
	failed   bool // the last query failed
}

// clusterStartDelay is how long a Cluster's master rejects commands after it has started.
const clusterStartDelay = 2 * time.Second

// missed reports whether the last query failed, so that a change may have gone unnoticed.
func (i *identity) missed() bool {
	i.mu.Lock()
	defer i.mu.Unlock()

	return i.failed
}

// check queries the server's run_id in the background, unless such a query is in flight.
func (i *identity) check() {
	i.mu.Lock()
	defer i.mu.Unlock()

	if i.checking || i.denied {
		return
	}
	i.checking = true
	i.s.spawn(func() {
		ctx, cancel := context.WithTimeout(context.Background(), lease.CallTimeout)
		defer cancel()
		if errors.Is(i.query(ctx), redis.ErrClosed) {
			i.s.restarts.masters.Delete(i.server) // it has left its Cluster
		}
		i.mu.Lock()
		defer i.mu.Unlock()
		i.checking = false
	})
}

// query asks for the server's run_id, and notifies holders and waiters if the server has changed.
func (i *identity) query(ctx context.Context) error {
	age := elapsed.Now().Sub(i.s.restarts.opened) // first, so that a slow response cannot add to it
	info, err := reconnecting(ctx, i.s, func() (redisinfo.Fields, error) { return readInfo(ctx, i.server) })
	if err == nil {
		i.s.serverOf(i.master).guard.survey.recordRestart(info)
	}
	if i.record(info, err, age) {
		i.s.Tell(driver.Notice{})
		i.s.subscriber.pollAll()
	}
	return err
}

// record records the result of a query, and reports whether the server may lack the Store's claims.
// age is the Store's.
func (i *identity) record(info redisinfo.Fields, err error, age time.Duration) (changed bool) {
	i.mu.Lock()
	defer i.mu.Unlock()

	loading := info["loading"] == "1" // holders cannot restore their locks yet
	i.denied = protocol.ServerCode(err) == "NOPERM"
	i.failed = err != nil || loading
	if loading || dialFailed(err) {
		i.disconnected.Store(true)
		return false
	}
	if err != nil && !refusesInfo(err) {
		return false
	}
	defer i.disconnected.Store(false) // last, because admit reads it before graceEnd
	node := info.Node()
	if node.ID == "" || node.ID == i.node { // a proxy may hide it
		return false
	}
	replaced := i.node != ""
	i.node = node.ID
	if !mayPrecede(age, node.Uptime, replaced || i.disconnected.Load()) {
		return replaced
	}
	grace := lines.RestoreGrace
	if i.s.kind.Cluster != nil {
		grace += max(clusterStartDelay-node.Uptime, 0)
	}
	if i.s.restores() {
		i.graceEnd.Store(int64(elapsed.Now().Add(grace)))
	}
	return true
}

// mayPrecede reports whether a Store is older than a server that still accepts restored locks. If
// their ages are about equal, that requires an interruption, which a test's new server has not had.
func mayPrecede(age, uptime time.Duration, interrupted bool) bool {
	switch {
	case uptime >= lines.RestoreWindow:
		return false
	case interrupted:
		return uptime-lines.UptimeError < age
	}
	return uptime+lines.UptimeError < age
}
