package redisstore

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// This file has the default rule for replicas; see decisions/0056. If a master has a working replica, one
// replica must acknowledge each grant, renewal and record. A master that is cut off then grants nothing.
//
// An acknowledgment does not settle two cases, for which the Store asks the Sentinels or the Cluster.
// A replica that has left may have been promoted, and a silent one may have failed.

// An opinion is what the Sentinels or the Cluster say about a master.
type opinion struct {
	askedAt   lease.Instant
	history   string // the Replication.ID of that master
	objection error  // why the master must not be trusted

	replicasFailed bool // writes need not wait for the master's replicas
	provisional    bool // a replica may have been promoted, although nobody reports that yet
	named          bool // with provisional: a Sentinel has just named this master
}

// These are the ages at which an opinion is requested again. That of a master whose replicas acknowledge
// its writes lasts until a replica leaves.
const (
	approvalLife  = time.Second
	objectionLife = 250 * time.Millisecond
)

// covers reports whether the opinion applies to a write, after which the master had the state m.
func (o opinion) covers(m masterState, acknowledged bool, now lease.Instant) bool {
	switch {
	case o.history != m.ID, o.askedAt < max(m.seenAt, m.leftAt):
		return false
	case o.objection != nil, o.provisional, m.isSilent(acknowledged) && !o.replicasFailed:
		return now.Sub(o.askedAt) < objectionLife
	}
	return acknowledged || now.Sub(o.askedAt) < approvalLife
}

// isSilent reports whether the master lists a working replica, although none acknowledged a write.
func (m masterState) isSilent(acknowledged bool) bool { return !acknowledged && len(m.Working()) > 0 }

// A failoverGuard applies the default rule to one master.
type failoverGuard struct {
	survey survey
	asking chan struct{} // a semaphore of capacity 1

	mu              sync.Mutex
	opinion         opinion
	waitDeniedUntil lease.Instant
}

func (g *failoverGuard) latest() (o opinion, waitDenied bool) {
	g.mu.Lock()
	defer g.mu.Unlock()

	return g.opinion, g.waitDeniedUntil != 0 && elapsed.Now() < g.waitDeniedUntil
}

// waitsByDefault reports whether the default rule applies. A quorum relies on its majority instead.
func (s *Store) waitsByDefault() bool { return s.opts.Replicas == 0 && !s.plain && !s.votes.Load() }

// confirmsGrants reports whether a grant from the server needs more than its notification.
func (s *Store) confirmsGrants(server *server) bool {
	m, _, _ := server.guard.survey.state()
	o, waitDenied := server.guard.latest()
	mayFailOver := len(m.Replicas) > 0 || o.objection != nil || o.provisional
	return s.replicas != nil || (s.waitsByDefault() && mayFailOver && !waitDenied)
}

// confirmsHandoffs reports whether a waiter must confirm each grant of which it is notified. Otherwise it
// must do so from the given time, at which the server may have gained a replica. That time is 0 if
// replicas do not matter.
func (s *Store) confirmsHandoffs(server *server) (always bool, from lease.Instant) {
	_, waitDenied := server.guard.latest()
	if !s.waitsByDefault() || waitDenied {
		return s.replicas != nil, 0
	}
	_, _, expires := server.guard.survey.state()
	// With Sentinel, a replaced master can send the notification.
	return s.kind.Sentinel || s.confirmsGrants(server), expires
}

// A guardedWrite is one pipeline of writes under the default rule.
type guardedWrite struct {
	store  *Store
	guard  *failoverGuard
	master *redis.Client // nil without a cluster

	surveys    bool // it repeats the whole survey
	waits      bool // it sends WAIT
	protected  bool // the rule applies to it
	renews     bool // it only extends leases
	afterQuery bool // it is a renewal, before which the client asked a Sentinel for the master
}

// prepareWrite is the [protocol.Guard] of a Store that does not require a number of replicas.
func (s *Store) prepareWrite(ctx context.Context, client protocol.Conn, key string, purpose protocol.Write) (protocol.Check, error) {
	needsSurvey := s.waitsByDefault() || (purpose == protocol.Grant && s.refusesEviction())
	if purpose == protocol.Release || !needsSurvey {
		return nil, nil // a release that a failover undoes only delays the next holder
	}
	w := guardedWrite{store: s, renews: purpose == protocol.Extension}
	if s.kind.Cluster != nil {
		var err error
		if w.master, err = masterForKey(ctx, s.kind.Cluster, key); err != nil {
			return nil, err
		}
		client = w.master
	}
	w.guard = &s.serverOf(w.master).guard
	m, _, expires := w.guard.survey.state()
	mayHaveRestarted := len(m.Working()) > 0 && s.mayHaveRestarted(ctx, key)
	w.surveys = w.guard.survey.takeTurn(elapsed.Now()) || mayHaveRestarted

	// A cluster client cannot route INFO with a script, and a record should not have to be repeated.
	// After a restart, WAIT would time out, because the replicas have not returned yet.
	surveysFirst := w.master != nil || (purpose == protocol.Record && expires == 0) || mayHaveRestarted
	if w.surveys && surveysFirst {
		if err := w.guard.survey.read(ctx, client); err != nil {
			protocol.ReloadSlots(ctx, s.client, err)
			return nil, err
		}
		m, _, _ = w.guard.survey.state()
		w.surveys = w.master == nil // a Sentinel may still have to confirm the master
	}
	o, waitDenied := w.guard.latest()
	w.protected = s.waitsByDefault() && !waitDenied
	// A failover client can keep a connection to a replaced master, so each write must identify its server.
	inDoubt := o.objection != nil || o.provisional || s.kind.Sentinel
	if watches := w.protected && (len(m.Replicas) > 0 || inDoubt); !watches && !w.surveys {
		return nil, nil
	}
	w.waits = w.protected && len(m.Working()) > 0 && !o.replicasFailed

	// A pause can outlast a short lease. A renewal therefore needs only the master that a Sentinel names
	// now. If that Sentinel is wrong, the next renewal reaches the new master before the lock expires there.
	w.afterQuery = w.renews && o.provisional && !o.named && s.followSentinel(ctx) == nil
	return w.add, s.checkKeysAreUnchanged(ctx, key)
}

// add is the [protocol.Check] of the write.
func (w guardedWrite) add(ctx context.Context, pipe redis.Pipeliner, client protocol.Conn) protocol.Receipt {
	var waited *redis.IntCmd
	if w.waits {
		waited = protocol.QueueWait(ctx, pipe, client, 1, w.store.kind.ReadTimeout())
	}
	sections := []string{"replication"}
	if w.surveys {
		sections = nil
	}
	info := pipe.Info(ctx, sections...)
	return sync.OnceValue(func() error {
		m, err := w.guard.survey.record(info.Val(), info.Err(), w.surveys)
		if err != nil || !w.protected || m.ID == "" {
			return err
		}
		return w.confirm(ctx, m, waited)
	})
}

// confirm returns nil if the write counts. m is the master's state after it, and waited may be nil.
func (w guardedWrite) confirm(ctx context.Context, m masterState, waited *redis.IntCmd) error {
	switch {
	case waited == nil:
	case m.IsReplica:
		return &unconfirmedError{"the master has just become a replica"}
	case isDenial(waited.Err()):
		w.guard.denyWait()
		return nil
	case waited.Err() != nil:
		return waited.Err()
	}
	acknowledged := waited != nil && waited.Val() > 0
	previous, _ := w.guard.latest()
	foundReplica := waited == nil && m.isSilent(acknowledged) && !previous.replicasFailed
	needsRunID := len(w.store.opts.Sentinels) > 0 && m.run == "" && !w.surveys
	if foundReplica || needsRunID {
		return protocol.ErrRepeat
	}
	o, err := w.opinionOn(ctx, m, acknowledged)
	skipsPause := w.renews && (o.named || w.afterQuery)
	switch {
	case err != nil:
		return err
	case o.objection != nil:
		return o.objection
	case m.isSilent(acknowledged) && !o.replicasFailed && waited == nil:
		return protocol.ErrRepeat // the replica has recovered
	case m.isSilent(acknowledged) && !o.replicasFailed:
		return &TooFewReplicasError{Need: 1, silent: strings.Join(m.Working(), ", ")}
	case o.provisional && !skipsPause:
		return &unconfirmedError{"a replica has just left the master, and Sentinel may have promoted it"}
	}
	return nil
}

func (g *failoverGuard) denyWait() {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.waitDeniedUntil = elapsed.Now().Add(deniedFor)
}

// opinionOn returns an opinion that covers the write.
func (w guardedWrite) opinionOn(ctx context.Context, m masterState, acknowledged bool) (opinion, error) {
	now := elapsed.Now()
	if o, _ := w.guard.latest(); o.covers(m, acknowledged, now) {
		return o, nil
	}
	return bound.Call(ctx, func() (opinion, error) { return w.requestOpinion(ctx, m, acknowledged, now) })
}

// requestOpinion asks the Sentinels or the Cluster. Concurrent writes share one request. It outlasts ctx,
// because callers with short deadlines would otherwise never get a result.
func (w guardedWrite) requestOpinion(ctx context.Context, m masterState, acknowledged bool, now lease.Instant) (opinion, error) {
	g := w.guard
	select {
	case g.asking <- struct{}{}:
		defer func() { <-g.asking }()
	case <-ctx.Done():
		return opinion{}, ctx.Err()
	}
	if o, _ := g.latest(); o.covers(m, acknowledged, now) {
		return o, nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lease.CallTimeout)
	defer cancel()
	askedAt := elapsed.Now()
	var o opinion
	switch {
	case w.store.kind.Sentinel:
		o = w.store.askSentinels(ctx, m, acknowledged)
	case w.master != nil && m.isSilent(acknowledged):
		o.replicasFailed = clusterReportsFailedReplicas(ctx, w.master)
	}
	if err := ctx.Err(); err != nil {
		return opinion{}, err
	}
	o.askedAt, o.history = askedAt, m.ID
	g.mu.Lock()
	defer g.mu.Unlock()

	g.opinion = o
	return o, nil
}

// An unconfirmedError reports a write to a master that may have been replaced.
type unconfirmedError struct{ reason string }

func (e *unconfirmedError) Error() string {
	return fmt.Sprintf("a failover could undo the write: %s; %s", e.reason, replicasOptOut)
}

const replicasOptOut = "to accept that risk, set replicas=0 (in Go: NoReplicas)"

// isUnconfirmed reports whether the default rule rejected a write that the master applied.
func isUnconfirmed(err error) bool {
	few, tooFew := errors.AsType[*TooFewReplicasError](err)
	_, inDoubt := errors.AsType[*unconfirmedError](err)
	return (tooFew && few.silent != "") || inDoubt || errors.Is(err, protocol.ErrRepeat)
}

// retryUnconfirmed reports whether to repeat a join or break that ended with err. It pauses first. A
// replica that stops or stalls then delays even a call that does not wait, instead of failing it.
func retryUnconfirmed(ctx context.Context, began lease.Instant, err error) bool {
	return err != nil && isUnconfirmed(err) && pauseForFailover(ctx, began)
}

// pauseForFailover pauses between two attempts of a call, and reports whether it has time for another.
func pauseForFailover(ctx context.Context, began lease.Instant) bool {
	const pause, reserved = 50 * time.Millisecond, 500 * time.Millisecond
	return timeLeft(ctx, began, lease.CallTimeout) > reserved && elapsed.Pause(ctx, pause)
}
