package redisstore

import (
	"context"
	"slices"
	"time"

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
)

var errSentinelsCutOff = &unconfirmedError{"no replica has it, and the Sentinels that respond are cut off from the master or the other Sentinels; " +
	"if those were removed permanently, run SENTINEL RESET on each one that remains"}

// askSentinels returns the opinion of Options.Sentinels on a master. Without their responses, it pauses
// until they would have demoted that master.
//
// Only the Sentinel that promotes a replica knows that at once, so it asks all of them. If one is missing,
// it pauses while a replica may just have been promoted.
func (s *Store) askSentinels(ctx context.Context, m masterState, acknowledged bool) opinion {
	reports, now := s.querySentinels(ctx, m.run), elapsed.Now()
	replaced := slices.ContainsFunc(reports, func(r sentinelReport) bool { return r.hasReplaced(m) && !r.isolated })
	justSwitched := slices.ContainsFunc(reports, sentinelReport.hasJustSwitched)
	reports = slices.DeleteFunc(reports, sentinelReport.lacksRunID)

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
	case replaced, dissents > 0:
		_ = s.followSentinel(ctx) // the next attempt repeats it
		return opinion{objection: &unconfirmedError{"Sentinel names another master"}}
	case justSwitched:
		return opinion{provisional: true}
	case len(reports) == 0:
		return opinion{provisional: m.leftAt != 0 && now.Sub(m.leftAt) < demotionDelay}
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

// querySentinels returns the reports of the Sentinels that respond in time.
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
			if r.master != nil {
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
