package redisstore

import (
	"context"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/elapsed"
)

// stragglerTimeout is how long the other Sentinels may take after the first has responded.
const stragglerTimeout = 500 * time.Millisecond

// askSentinels returns the opinion of Options.Sentinels on the master of a write. Only the Sentinel that
// promotes a replica knows that at once, so it asks all of them.
func (s *Store) askSentinels(ctx context.Context, w write) opinion {
	reports := s.querySentinels(ctx, w.master.run)
	o := vote(reports, len(s.opts.Sentinels), w, elapsed.Now())
	if o.standing == replaced {
		_ = s.followSentinel(ctx) // the next attempt repeats it
	}
	return o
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
			if !r.isPartial() || len(r.listedReplicas) > 0 {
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

// querySentinel returns a partial report if the Sentinel does not respond, or denies a command.
func querySentinel(ctx context.Context, sentinel *redis.SentinelClient, service string) sentinelReport {
	// A failover that ends between the first two calls is then visible in one of them.
	replicas, err := sentinel.Replicas(ctx, service).Result()
	if err != nil {
		return sentinelReport{}
	}
	master, err := sentinel.Master(ctx, service).Result()
	if err != nil {
		return sentinelReport{listedReplicas: replicas}
	}
	others, err := sentinel.Sentinels(ctx, service).Result()
	if err != nil {
		return sentinelReport{listedReplicas: replicas}
	}
	return newSentinelReport(master, replicas, others)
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
