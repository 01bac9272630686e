package redisstore

import (
	"context"

	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// An opinion is what the Sentinels or the Cluster say about a master. Behind one address, it is empty.
type opinion struct {
	askedAt lease.Instant // 0 if nobody was asked
	history string        // the Replication.ID of that master

	standing      standing
	unanswered    bool // no Sentinel gave a whole report
	provisional   bool // a replica may have been promoted, although no Sentinel reports that yet
	knownReplicas int  // the most that a Sentinel lists, including those that are down

	replicasFailed bool // writes need not wait for the master's replicas

	// replicasUnreachable means that most of the servers that vote on a failover reach the master, but none
	// of its replicas. They notice that long before they report a failure.
	replicasUnreachable bool
}

// A standing says whether the Sentinels take a server for their master.
type standing uint8

const (
	unreported standing = iota // no Sentinel has identified its master
	replaced                   // one that is not isolated names another master
	unnamed                    // only isolated ones respond, and they name another master
	named                      // one names this master, but it could miss a failover
	approved                   // an informed one names this master
)

func (o opinion) namesMaster() bool { return o.standing == named || o.standing == approved }

func isMajority(votes, voters int) bool { return 2*votes > voters }

// opinionOn returns an opinion that covers the write.
func (g guardedWrite) opinionOn(ctx context.Context, w write) (opinion, error) {
	now := elapsed.Now()
	if o := g.guard.latest().opinion; w.isCoveredBy(o, now) {
		return o, nil
	}
	return bound.Call(ctx, func() (opinion, error) { return g.requestOpinion(ctx, w, now) })
}

// requestOpinion asks the Sentinels or the Cluster. Concurrent writes share one request. It outlasts ctx,
// because callers with short deadlines would otherwise never get a result.
func (g guardedWrite) requestOpinion(ctx context.Context, w write, now lease.Instant) (opinion, error) {
	select {
	case g.guard.asking <- struct{}{}:
		defer func() { <-g.guard.asking }()
	case <-ctx.Done():
		return opinion{}, ctx.Err()
	}
	previous := g.guard.latest().opinion
	if w.isCoveredBy(previous, now) {
		return previous, nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lease.CallTimeout)
	defer cancel()
	askedAt := elapsed.Now()
	var o opinion
	if w.topology == onCluster {
		o = askCluster(ctx, g.store.kind.Cluster, g.node)
	} else {
		o = g.store.askSentinels(ctx, w)
	}
	if err := ctx.Err(); err != nil {
		return opinion{}, err
	}
	o.askedAt = askedAt
	o.history = w.master.ID
	if o.knownReplicas == 0 { // the Sentinels are down, or have just been reset
		o.knownReplicas = previous.knownReplicas
	}
	g.guard.update(func(k *knowledge) { k.opinion = o })
	return o, nil
}
