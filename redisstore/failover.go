package redisstore

import (
	"context"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/redisinfo"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// This file adds WAIT and INFO to the pipeline of a write, and passes their responses to rule.go.

// A failoverGuard has what the Store knows about one master.
type failoverGuard struct {
	survey survey
	asking chan struct{} // a semaphore of capacity 1, for requesting an opinion

	mu        sync.Mutex
	knowledge knowledge
}

// knowledge is what earlier writes have learned about a master, apart from its survey.
type knowledge struct {
	opinion         opinion
	probe           probe
	waitDeniedUntil lease.Instant
	stalledAt       lease.Instant // when the last slow WAIT ended
}

func (k knowledge) deniesWait() bool {
	return k.waitDeniedUntil != 0 && elapsed.Now() < k.waitDeniedUntil
}

func (g *failoverGuard) latest() knowledge {
	g.mu.Lock()
	defer g.mu.Unlock()

	return g.knowledge
}

func (g *failoverGuard) update(change func(*knowledge)) {
	g.mu.Lock()
	defer g.mu.Unlock()

	change(&g.knowledge)
}

// guardsFailovers reports whether the rule applies. By default, a quorum relies on its majority instead.
func (s *Store) guardsFailovers() bool {
	return s.opts.requiresReplicas() || (s.opts.Replicas != NoReplicas && !s.plain && !s.votes.Load())
}

// confirmsGrants reports whether a grant from the server needs more than its notification.
func (s *Store) confirmsGrants(server *server) bool {
	m, _, _ := server.guard.survey.state()
	k := server.guard.latest()
	hasReplica := len(m.Replicas) > 0 || (m.Hidden && k.probe.foundReplica)
	// With Sentinel, a replaced master can send the notification.
	mayFailOver := s.opts.requiresReplicas() || hasReplica || s.kind.Sentinel
	return s.guardsFailovers() && mayFailOver && !k.deniesWait()
}

// confirmsHandoffs reports whether a waiter must confirm each grant of which it is notified. Otherwise it
// must do so from the given time, at which the server may have gained a replica. That time is 0 if
// replicas do not matter.
func (s *Store) confirmsHandoffs(server *server) (always bool, from lease.Instant) {
	if !s.guardsFailovers() || server.guard.latest().deniesWait() {
		return false, 0
	}
	_, _, expires := server.guard.survey.state()
	return s.confirmsGrants(server), expires
}

// A guardedWrite is the plan for one pipeline of writes.
type guardedWrite struct {
	write // without the responses

	store *Store
	guard *failoverGuard
	node  *redis.Client // the master's client; nil without a cluster

	surveys     bool // it repeats the whole survey
	protected   bool // the rule applies to it
	waitTimeout time.Duration
}

// newWrite returns the part of a write that the Store's options determine.
func (s *Store) newWrite(purpose protocol.Write) write {
	w := write{purpose: purpose, minimum: s.opts.Replicas, asksSentinels: len(s.opts.Sentinels) > 0}
	switch {
	case s.kind.Sentinel:
		w.topology = withSentinel
	case s.kind.Cluster != nil:
		w.topology = onCluster
	}
	return w
}

// prepareWrite is the Store's [protocol.Guard].
func (s *Store) prepareWrite(ctx context.Context, client protocol.Conn, key string, purpose protocol.Write) (protocol.Check, error) {
	g := guardedWrite{write: s.newWrite(purpose), store: s}
	// A failover client can keep a connection to a replaced master, so each write must identify its server.
	isGuarded := s.guardsFailovers() && (g.needsReplica() || s.kind.Sentinel)
	checksEviction := purpose == protocol.Grant && s.refusesEviction()
	if !isGuarded && !checksEviction {
		return nil, nil
	}
	if s.kind.Cluster != nil {
		var err error
		if g.node, err = masterForKey(ctx, s.kind.Cluster, key); err != nil {
			return nil, err
		}
		client = g.node
	}
	g.guard = &s.serverOf(g.node).guard
	if err := g.planSurvey(ctx, client, key); err != nil {
		return nil, err
	}
	k := g.guard.latest()
	g.protected = isGuarded && !k.deniesWait()
	if g.protected && g.needsReplica() {
		g.planWait(k)
	}
	mayFailOver := len(g.master.Replicas) > 0 || g.awaited > 0 || g.hasMinimum() || s.kind.Sentinel
	if watches := g.protected && mayFailOver; !watches && !g.surveys {
		return nil, nil
	}
	if g.renews() && k.opinion.provisional && !k.opinion.namesMaster() {
		g.afterQuery = s.followSentinel(ctx) == nil
	}
	return g.add, s.checkKeysAreUnchanged(ctx, key)
}

// planSurvey decides whether the write repeats the survey, and sets g.master to the latest result. In some
// cases, it first repeats the survey in a request of its own.
func (g *guardedWrite) planSurvey(ctx context.Context, client protocol.Conn, key string) error {
	survey := &g.guard.survey
	var expires lease.Instant
	g.master, _, expires = survey.state()
	// After a restart, WAIT would time out, because the replicas have not returned yet.
	mayHaveRestarted := g.needsReplica() && len(g.master.Working()) > 0 && g.store.mayHaveRestarted(ctx, key)
	g.surveys = survey.takeTurn(elapsed.Now()) || mayHaveRestarted

	isFirstRecord := g.purpose == protocol.Record && expires == 0 // it should not have to be repeated
	isUnroutable := g.topology == onCluster                       // the client cannot route INFO with a script
	surveysFirst := mayHaveRestarted || isFirstRecord || isUnroutable
	if !g.surveys || !surveysFirst {
		return nil
	}
	if err := survey.read(ctx, client); err != nil {
		protocol.ReloadSlots(ctx, g.store.client, err)
		return err
	}
	g.master, _, _ = survey.state()
	g.surveys = g.topology != onCluster // a Sentinel may still have to confirm the master
	return nil
}

// planWait decides for how many replicas the write waits, and for how long.
func (g *guardedWrite) planWait(k knowledge) {
	g.waitTimeout = protocol.MaxWait
	switch {
	case g.hasMinimum():
		g.awaited = g.required(k.opinion)
	case len(g.master.Working()) > 0 && !k.opinion.replicasFailed:
		g.awaited = 1
	case g.master.Hidden && k.probe.foundReplica:
		g.awaited = 1
	case g.master.Hidden && k.probe.isDue(elapsed.Now()):
		g.awaited = 1
		g.waitTimeout = redisinfo.ProbeTimeout
	}
}

// add is the [protocol.Check] of the write.
func (g guardedWrite) add(ctx context.Context, pipe redis.Pipeliner, client protocol.Conn) protocol.Receipt {
	var wait *redis.IntCmd
	if g.awaited > 0 {
		readTimeout := g.store.kind.ReadTimeout() // a borrowed connection does not expose its own
		if node, ok := client.(*redis.Client); ok {
			readTimeout = node.Options().ReadTimeout
		}
		wait = protocol.QueueWait(ctx, pipe, g.awaited, g.waitTimeout, readTimeout)
	}
	var info *redis.StringCmd
	switch {
	case g.surveys:
		info = pipe.Info(ctx)
	case g.master.ID != "", g.minimum == AllReplicas: // otherwise it reveals no failover
		info = pipe.Info(ctx, "replication")
	}
	sentAt := elapsed.Now()
	return sync.OnceValue(func() error {
		g.recordStall(sentAt)
		return g.confirm(ctx, wait, info)
	})
}

// confirm returns nil if the write counts. wait and info are nil if they were not sent.
func (g guardedWrite) confirm(ctx context.Context, wait *redis.IntCmd, info *redis.StringCmd) error {
	w, now := g.write, elapsed.Now()
	if info != nil {
		var err error
		w.master, err = g.guard.survey.record(redisinfo.Parse(info.Val()), info.Err(), g.surveys)
		if w.minimum == AllReplicas { // INFO counts the replicas, so it must not be denied
			err = info.Err()
		}
		if err != nil {
			return err
		}
	}
	if !g.protected {
		return nil
	}
	switch {
	case wait == nil:
	case w.master.IsReplica:
		return errDemoted
	case isDenial(wait.Err()) && !w.hasMinimum():
		g.guard.update(func(k *knowledge) { k.waitDeniedUntil = now.Add(deniedFor) })
		return nil
	case wait.Err() != nil:
		return wait.Err()
	default:
		w.acks = int(wait.Val())
		if w.master.Hidden {
			g.guard.update(func(k *knowledge) { k.probe = k.probe.after(w.acks > 0, now) })
		}
	}
	if g.wasInsufficient(w) {
		return protocol.ErrRepeat
	}
	if !w.needsOpinion() {
		return w.judge(opinion{})
	}
	o, err := g.opinionOn(ctx, w)
	switch {
	case err == nil:
		return w.judge(o)
	case w.needsReplica():
		return err
	}
	return nil // only an objection would fail it
}

// wasInsufficient reports whether the responses call for a command that the pipeline lacked.
func (g guardedWrite) wasInsufficient(w write) bool {
	lacksRunID := w.asksSentinels && w.master.ID != "" && !w.master.surveyed
	if lacksRunID {
		return true
	}
	if !w.needsReplica() || w.awaited > 0 {
		return false
	}
	g.master = w.master
	g.planWait(g.guard.latest())
	return g.awaited > 0
}

// retryUnconfirmed reports whether to repeat a call that ended with err. It pauses first. A replica that
// stops or stalls then delays even a call that does not wait, instead of failing it.
func retryUnconfirmed(ctx context.Context, began lease.Instant, err error) bool {
	return err != nil && isUnconfirmed(err) && pauseForFailover(ctx, began)
}

// pauseForFailover pauses between two attempts of a call, and reports whether it has time for another.
func pauseForFailover(ctx context.Context, began lease.Instant) bool {
	const pause, reserved = 50 * time.Millisecond, 500 * time.Millisecond
	return timeLeft(ctx, began, lease.CallTimeout) > reserved && elapsed.Pause(ctx, pause)
}

const (
	stalledAfter    = 100 * time.Millisecond // a write that takes longer may have waited for a stalled replica
	withdrawalDelay = 250 * time.Millisecond // for the owner of a mark to withdraw it after its last WAIT
)

// recordStall notes a write that has waited so long for a replica that another one may have failed.
func (g guardedWrite) recordStall(sentAt lease.Instant) {
	timeoutFails := g.awaited > 0 && (g.hasMinimum() || !g.master.Hidden)
	if now := elapsed.Now(); timeoutFails && now.Sub(sentAt) > stalledAfter {
		g.guard.update(func(k *knowledge) { k.stalledAt = now })
	}
}

// awaitWithdrawal reports whether a call that a mark has refused must read that mark again. It pauses
// first. The owner may have given up just before a stall of the replica ended.
func (s *Store) awaitWithdrawal(ctx context.Context, name string, began lease.Instant) bool {
	stalledAt := s.serverFor(ctx, name).guard.latest().stalledAt
	if !isRecent(stalledAt, withdrawalDelay, began) {
		return false
	}
	untilWithdrawn := stalledAt.Add(withdrawalDelay).Sub(elapsed.Now())
	affordable := timeLeft(ctx, began, lease.CallTimeout) / 2 // the rest is for the request
	elapsed.Pause(ctx, min(untilWithdrawn, affordable))       // if ctx ends, the request reports that
	return true
}
