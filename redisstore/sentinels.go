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
	// promotionDelay is how long the other Sentinels may be unaware that one has promoted a replica.
	promotionDelay = 2 * time.Second

	// demotionDelay is how long Sentinel lets a replaced master accept writes. It waits 8 s, and then
	// acts on the next INFO, which it sends every 10 s.
	demotionDelay = 13 * time.Second

	// stragglerTimeout is how long the other Sentinels may take after the first has responded.
	stragglerTimeout = 500 * time.Millisecond

	// maxPingAge is the age of the last reply from a server that a Sentinel can reach. It pings every second.
	maxPingAge = 2500 * time.Millisecond
)

var errSentinelsCutOff = &unconfirmedError{"no replica has it, and the Sentinels that respond are cut off from the master or the other Sentinels; " +
	"if those were removed permanently, run SENTINEL RESET on each one that remains"}

// A sentinelReport is what one Sentinel knows about a service.
type sentinelReport struct {
	master    map[string]string // from the start of a promotion, this is the promoted replica
	replicas  int               // those that follow the master and have not failed
	sentinels int               // including this one

	// informed means that no failover can be under way without this Sentinel. Either it knows no replica,
	// or it reaches the master and at least half of the Sentinels.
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
	r := sentinelReport{master: master, sentinels: len(others) + 1}
	unreachable := len(slices.DeleteFunc(others, isReachable))
	r.informed = len(replicas) == 0 || (isReachable(master) && 2*unreachable <= r.sentinels)
	r.replicas = countReplicas(slices.DeleteFunc(replicas, func(r map[string]string) bool {
		return hasFlag(r, "promoted") || hasFlag(r, "s_down") || r["master-link-status"] != "ok"
	}))
	return r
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
// next INFO.
func (r sentinelReport) names(m masterState) bool {
	predatesRun := milliseconds(r.master["info-refresh"]) > elapsed.Now().Sub(m.started)
	return r.master["runid"] == m.run || (predatesRun && !hasFlag(r.master, "promoted"))
}

// askSentinels returns the opinion of Options.Sentinels on a master. Without their responses, it pauses
// until they would have demoted that master.
//
// Only the Sentinel that promotes a replica knows that at once. The others count more replicas than the
// master has. Without such a difference, the first Sentinel that names the master settles the question.
func (s *Store) askSentinels(ctx context.Context, m masterState, acknowledged bool) opinion {
	reports := make(chan sentinelReport, len(s.opts.Sentinels))
	for _, sentinel := range s.opts.Sentinels {
		go func() { reports <- querySentinel(ctx, sentinel, s.opts.Service) }()
	}
	var responses, approvals, dissents, sentinels int
	var timeout <-chan time.Time
collect:
	for range s.opts.Sentinels {
		var r sentinelReport
		select {
		case r = <-reports:
		case <-timeout:
			break collect
		case <-ctx.Done():
			break collect
		}
		if r.master["runid"] == "" { // the query failed, or the Sentinel has never reached its master
			continue
		}
		if responses++; responses == 1 {
			timeout = time.After(stragglerTimeout)
		}
		switch {
		case !r.names(m):
			dissents++
		case !r.informed && !acknowledged: // it may share a partition with the master
		case r.replicas <= len(m.Replicas):
			return opinion{replicasFailed: m.isSilent(acknowledged) && r.replicas == 0}
		default:
			approvals, sentinels = approvals+1, max(sentinels, r.sentinels)
		}
	}
	now := elapsed.Now()
	switch {
	case responses == 0:
		return opinion{provisional: m.leftAt != 0 && now.Sub(m.leftAt) < demotionDelay}
	case dissents > 0:
		_ = s.followSentinel(ctx) // the next attempt repeats it
		return opinion{objection: &unconfirmedError{"Sentinel names another master"}}
	case approvals == 0:
		return opinion{objection: errSentinelsCutOff}
	}
	return opinion{named: true, provisional: approvals < sentinels && now.Sub(max(m.seenAt, m.leftAt)) < promotionDelay}
}

// followSentinel makes a failover client close its connections to a replaced master. A client that may
// not subscribe to the Sentinels asks them only when it dials.
func (s *Store) followSentinel(ctx context.Context) error {
	conn, err := s.kind.Single.Options().Dialer(ctx, "tcp", "")
	if err != nil {
		return err
	}
	return conn.Close()
}
