package redisstore

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/elapsed"
)

const (
	// maxPingAge is the age of the last reply from a server that a Sentinel can reach. It pings every second.
	maxPingAge = 2500 * time.Millisecond

	// maxHelloAge is the age of the last announcement from a Sentinel that is in touch. It sends one every 2 s.
	maxHelloAge = 3 * time.Second

	// identificationDelay is how long a Sentinel may need to read the run ID of a replica that it has added.
	identificationDelay = time.Second
)

// A sentinelReport is what one Sentinel knows about a service.
type sentinelReport struct {
	master    map[string]string // from the start of a promotion, this is the promoted replica
	replicas  int               // those that follow the master and have not failed
	sentinels int               // including this one
	isolated  bool              // most Sentinels are out of its reach, so it may have missed a failover

	// listedReplicas has all replicas that it knows. After a failover, they include the former master.
	listedReplicas []map[string]string

	// unreachable has the sorted run IDs of the Sentinels that are out of its reach.
	unreachable []string

	// replicasFailed means that the Sentinel knows a replica, and that all of them have failed.
	replicasFailed bool

	// informed means that no failover can be under way without this Sentinel. Either it knows no replica,
	// or it reaches the master and is in touch with half of the Sentinels.
	informed bool
}

// querySentinel returns an empty report if the Sentinel does not respond, or denies a command.
func querySentinel(ctx context.Context, sentinel *redis.SentinelClient, service string) sentinelReport {
	// A failover that ends between the first two calls is then visible in one of them.
	replicas, err := sentinel.Replicas(ctx, service).Result()
	if err != nil {
		return sentinelReport{}
	}
	master, err := sentinel.Master(ctx, service).Result()
	if err != nil {
		return sentinelReport{}
	}
	others, err := sentinel.Sentinels(ctx, service).Result()
	if err != nil {
		return sentinelReport{}
	}
	if i := slices.IndexFunc(replicas, func(r map[string]string) bool { return hasFlag(r, "promoted") }); i >= 0 {
		master = replicas[i]
	}
	r := sentinelReport{master: master, listedReplicas: slices.Clone(replicas), sentinels: len(others) + 1}
	for _, other := range others {
		if !isReachable(other) {
			r.unreachable = append(r.unreachable, other["runid"])
		}
	}
	slices.Sort(r.unreachable)
	outOfTouch := len(slices.DeleteFunc(others, isInTouch))
	r.isolated = 2*len(r.unreachable) > r.sentinels
	r.informed = len(replicas) == 0 || (isReachable(master) && 2*outOfTouch <= r.sentinels)
	r.replicasFailed = len(replicas) > 0 && !slices.ContainsFunc(replicas, mayWork)
	r.replicas = countReplicas(slices.DeleteFunc(replicas, func(r map[string]string) bool {
		return hasFlag(r, "promoted") || hasFlag(r, "s_down") || r["master-link-status"] != "ok"
	}))
	return r
}

// mayWork reports whether a Sentinel has no evidence that a replica has failed. The master-link-status
// is no evidence: it can stay "err" for 10 s after a former master has become a replica.
func mayWork(replica map[string]string) bool {
	// Sentinel checks a broken link every second. A negative time means that the link was not up yet.
	linkIsDown := milliseconds(replica["master-link-down-time"]) > 0
	return !hasFlag(replica, "s_down") && !linkIsDown
}

// isInTouch reports whether a Sentinel reaches another one, and knows which master that one names. After
// a partition, a reply to a ping can precede the announcement of a failover.
func isInTouch(sentinel map[string]string) bool {
	return isReachable(sentinel) && milliseconds(sentinel["last-hello-message"]) <= maxHelloAge
}

func hasFlag(server map[string]string, flag string) bool {
	return slices.Contains(strings.Split(server["flags"], ","), flag)
}

// isReachable reports whether a server has replied to a Sentinel so recently that no partition can
// explain the failure of another server.
func isReachable(server map[string]string) bool {
	limit := min(maxPingAge, milliseconds(server["down-after-milliseconds"]))
	return !hasFlag(server, "disconnected") && milliseconds(server["last-ok-ping-reply"]) <= limit
}

func milliseconds(text string) time.Duration {
	n, _ := strconv.ParseInt(text, 10, 64) // every Sentinel reports the fields that are read
	return time.Duration(n) * time.Millisecond
}

// names reports whether m is the Sentinel's master. After a restart, it lists the old run_id until its
// next INFO. That cannot be told from the run_id of another server, so it counts only if all reports
// have the same address.
func (r sentinelReport) names(m masterState, all []sentinelReport) bool {
	disputed := slices.ContainsFunc(all, func(other sentinelReport) bool {
		return other.master["ip"] != r.master["ip"] || other.master["port"] != r.master["port"]
	})
	predatesRun := milliseconds(r.master["info-refresh"]) > elapsed.Now().Sub(m.started)
	return r.master["runid"] == m.run || (predatesRun && !disputed && !hasFlag(r.master, "promoted"))
}

// lacksRunID reports whether the Sentinel has not identified its master. After a failover, that takes up to 10 s.
func (r sentinelReport) lacksRunID() bool { return r.master["runid"] == "" }

// hasReplaced reports whether a Sentinel that lacks the run ID of its master lists m as a replica.
func (r sentinelReport) hasReplaced(m masterState) bool {
	isThatServer := func(replica map[string]string) bool { return m.run != "" && replica["runid"] == m.run }
	return r.lacksRunID() && slices.ContainsFunc(r.listedReplicas, isThatServer)
}

// hasJustSwitched reports whether a failover is so recent that the Sentinel has identified neither master.
func (r sentinelReport) hasJustSwitched() bool {
	isNew := func(replica map[string]string) bool {
		return replica["runid"] == "" && milliseconds(replica["role-reported-time"]) <= identificationDelay
	}
	return r.lacksRunID() && slices.ContainsFunc(r.listedReplicas, isNew)
}
