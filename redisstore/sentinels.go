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

	// maxHelloAge is the age of the last announcement from a Sentinel that is in touch. It sends one every 2 s.
	maxHelloAge = 3 * time.Second
)

var errSentinelsCutOff = &unconfirmedError{"no replica has it, and the Sentinels that respond are cut off from the master or the other Sentinels; " +
	"if those were removed permanently, run SENTINEL RESET on each one that remains"}

// A sentinelReport is what one Sentinel knows about a service.
type sentinelReport struct {
	master    map[string]string // from the start of a promotion, this is the promoted replica
	replicas  int               // those that follow the master and have not failed
	sentinels int               // including this one
	isolated  bool              // most Sentinels are out of its reach, so it may have missed a failover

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
	r := sentinelReport{master: master, sentinels: len(others) + 1}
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

// askSentinels returns the opinion of Options.Sentinels on a master. Without their responses, it pauses
// until they would have demoted that master.
//
// Only the Sentinel that promotes a replica knows that at once, so it asks all of them. If one is missing,
// it pauses while a replica may just have been promoted.
func (s *Store) askSentinels(ctx context.Context, m masterState, acknowledged bool) opinion {
	reports, now := s.querySentinels(ctx, m.run), elapsed.Now()
	var approvals, dissents, sentinels, replicas int
	var failedVotes, workingVotes int
	for _, r := range reports {
		if r.replicas > 0 {
			workingVotes++
		}
		switch {
		case !r.names(m, reports) && !r.isolated:
			dissents++
		case r.names(m, reports) && (r.informed || acknowledged):
			approvals, sentinels, replicas = approvals+1, max(sentinels, r.sentinels), max(replicas, r.replicas)
			if r.replicasFailed {
				failedVotes++
			}
		}
	}
	switch {
	case len(reports) == 0:
		return opinion{provisional: m.leftAt != 0 && now.Sub(m.leftAt) < demotionDelay}
	case dissents > 0:
		_ = s.followSentinel(ctx) // the next attempt repeats it
		return opinion{objection: &unconfirmedError{"Sentinel names another master"}}
	case approvals == 0:
		return opinion{objection: errSentinelsCutOff}
	}
	// A Sentinel also reports a healthy replica as failed if only their connection is broken.
	voters := min(sentinels, len(s.opts.Sentinels))
	failureIsAgreed := failedVotes > workingVotes && 2*failedVotes >= voters
	replicasFailed := m.isSilent(acknowledged) && failureIsAgreed
	leftAt := m.leftAt
	if replicas > len(m.Replicas) { // one may have left before the Store first saw this master
		leftAt = max(leftAt, m.seenAt)
	}
	justLeft := leftAt != 0 && now.Sub(leftAt) < promotionDelay
	return opinion{named: true, provisional: justLeft && approvals < sentinels, replicasFailed: replicasFailed}
}

// querySentinels returns the reports of the Sentinels that respond in time and have reached their master.
// It returns early if they suffice to confirm the master with that run ID.
func (s *Store) querySentinels(ctx context.Context, run string) (reports []sentinelReport) {
	responses := make(chan sentinelReport, len(s.opts.Sentinels))
	for _, sentinel := range s.opts.Sentinels {
		go func() { responses <- querySentinel(ctx, sentinel, s.opts.Service) }()
	}
	var timeout <-chan time.Time
	for range s.opts.Sentinels {
		select {
		case r := <-responses:
			if r.master["runid"] != "" {
				reports = append(reports, r)
			}
		case <-timeout:
			return reports
		case <-ctx.Done():
			return reports
		}
		if len(reports) == 0 {
			continue
		}
		if isConfirmedByAllReachable(run, reports, len(s.opts.Sentinels)) {
			return reports
		}
		if timeout == nil {
			timeout = time.After(stragglerTimeout)
		}
	}
	return reports
}

// isConfirmedByAllReachable reports whether most Sentinels name the run ID, and agree that they cannot
// reach the rest. Waiting for those would delay the writes to a master without a working replica.
//
// An older run ID does not suffice, because only an unreachable Sentinel may dispute it.
func isConfirmedByAllReachable(run string, reports []sentinelReport, listed int) bool {
	first := reports[0]
	disagrees := func(r sentinelReport) bool {
		seesSameSentinels := r.sentinels == first.sentinels && slices.Equal(r.unreachable, first.unreachable)
		return r.master["runid"] != run || !seesSameSentinels
	}
	all := max(listed, first.sentinels)
	mostResponded := 2*len(reports) > all
	restIsUnreachable := len(reports)+len(first.unreachable) >= all
	return mostResponded && restIsUnreachable && !slices.ContainsFunc(reports, disagrees)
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
