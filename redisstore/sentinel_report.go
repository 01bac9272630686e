package redisstore

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redlatch/redlatch/lease"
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

	// replicasUnreachable means that it knows a replica, and that none of them replies to its pings.
	replicasUnreachable bool

	// informed means that no failover can be under way without this Sentinel. Either it knows no replica,
	// or it reaches the master and is in touch with half of the Sentinels.
	informed bool
}

// newSentinelReport reads a Sentinel's responses to SENTINEL MASTER, REPLICAS and SENTINELS.
func newSentinelReport(master map[string]string, replicas, others []map[string]string) sentinelReport {
	if i := slices.IndexFunc(replicas, func(r map[string]string) bool { return hasFlag(r, "promoted") }); i >= 0 {
		master = replicas[i]
	}
	r := sentinelReport{master: master, listedReplicas: replicas, sentinels: len(others) + 1}
	outOfTouch := 0
	for _, other := range others {
		if !isReachable(other) {
			r.unreachable = append(r.unreachable, other["runid"])
		}
		if !isInTouch(other) {
			outOfTouch++
		}
	}
	slices.Sort(r.unreachable)
	r.isolated = 2*len(r.unreachable) > r.sentinels
	r.informed = len(replicas) == 0 || (isReachable(master) && 2*outOfTouch <= r.sentinels)
	replies := func(replica map[string]string) bool { return pingAge(replica) <= maxPingAge }
	r.replicasUnreachable = len(replicas) > 0 && !slices.ContainsFunc(replicas, replies)
	r.replicasFailed = len(replicas) > 0 && !slices.ContainsFunc(replicas, mayWork)
	r.replicas = countReplicas(slices.DeleteFunc(slices.Clone(replicas), func(r map[string]string) bool {
		return hasFlag(r, "promoted") || hasFlag(r, "s_down") || r["master-link-status"] != "ok"
	}))
	return r
}

// countReplicas counts the servers in a response to SENTINEL REPLICAS. A Sentinel can list a server
// by both its host name and its address. An entry has no run ID until the Sentinel has reached the
// server, and counts separately until then.
func countReplicas(entries []map[string]string) int {
	servers := make(map[string]bool)
	for _, about := range entries {
		if about["port"] != "0" { // port 0 is a backup, which cannot be promoted
			servers[cmp.Or(about["runid"], about["name"])] = true
		}
	}
	return len(servers)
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
	return !hasFlag(server, "disconnected") && pingAge(server) <= limit
}

// pingAge returns the age of a server's last reply to a Sentinel.
func pingAge(server map[string]string) time.Duration {
	return milliseconds(server["last-ok-ping-reply"])
}

func milliseconds(text string) time.Duration {
	n, _ := strconv.ParseInt(text, 10, 64) // every Sentinel reports the fields that are read
	return time.Duration(n) * time.Millisecond
}

// names reports whether m is the Sentinel's master. After a restart, it lists the old run_id until its
// next INFO. That cannot be told from the run_id of another server, so it counts only if all reports
// have the same address.
func (r sentinelReport) names(m masterState, all []sentinelReport, now lease.Instant) bool {
	disputed := slices.ContainsFunc(all, func(other sentinelReport) bool {
		return other.master["ip"] != r.master["ip"] || other.master["port"] != r.master["port"]
	})
	predatesRun := m.started != 0 && milliseconds(r.master["info-refresh"]) > now.Sub(m.started)
	return r.master["runid"] == m.run || (predatesRun && !disputed && !hasFlag(r.master, "promoted"))
}

// isPartial reports whether a command failed. Such a report has at most listedReplicas, and gets no vote.
func (r sentinelReport) isPartial() bool { return r.master == nil }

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
