package redisstore

import (
	"strings"
	"time"

	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// This file decides whether a write counts, although a failover may follow; see decisions/0056. It sends no
// request and reads no clock. failover.go gathers the responses.

// A topology says who can tell whether a master has been replaced.
type topology uint8

const (
	behindOneAddress topology = iota // nobody can
	withSentinel
	onCluster
)

// A write is a script that a master has applied, and the responses that followed it.
type write struct {
	purpose  protocol.Write
	topology topology

	minimum       int  // Options.Replicas
	asksSentinels bool // Options.Sentinels is set
	afterQuery    bool // just before it, the client asked a Sentinel for the master

	awaited int // how many replicas WAIT asked for; 0 without WAIT
	acks    int // how many acknowledged the write

	master masterState // after WAIT
}

// judge returns nil if the write counts. o must cover it.
func (w write) judge(o opinion) error {
	if o.standing == replaced {
		return errMasterReplaced
	}
	if !w.needsReplica() {
		if w.mayHaveMissedPromotion(o) { // the write is repeated, but it is not worth a longer pause
			return errReplicaLeft
		}
		return nil
	}
	if err := w.checkMinimum(o); err != nil {
		return err
	}
	if w.sentinelsAreCutOff(o) {
		return errSentinelsCutOff
	}
	if err := w.checkSilence(o); err != nil {
		return err
	}
	// A pause can outlast a short lease. A renewal therefore needs only the master that a Sentinel names
	// now. If that Sentinel is wrong, the next renewal reaches the new master before the lock expires there.
	skipsPause := w.renews() && (o.namesMaster() || w.afterQuery)
	noneWasPromoted := w.minimum == AllReplicas // each one has acknowledged the write
	if o.provisional && !skipsPause && !noneWasPromoted {
		return errReplicaLeft
	}
	return nil
}

// mayHaveMissedPromotion reports whether the Sentinels were asked too early to know of a promotion.
func (w write) mayHaveMissedPromotion(o opinion) bool {
	return o.provisional && isRecent(w.master.leftAt, promotionDelay, o.askedAt)
}

func (w write) renews() bool { return w.purpose == protocol.Extension }

func (w write) hasMinimum() bool { return Options{Replicas: w.minimum}.requiresReplicas() }

// needsReplica reports whether the write waits for a replica. A release that a failover undoes only delays
// the next holder.
func (w write) needsReplica() bool {
	if w.purpose == protocol.Release {
		return w.hasMinimum()
	}
	return w.purpose != protocol.Expendable
}

// required returns the number of replicas that the minimum stands for.
func (w write) required(o opinion) int {
	switch {
	case w.minimum != AllReplicas:
		return max(w.minimum, 0)
	case w.asksSentinels:
		return max(o.knownReplicas, len(w.master.Replicas))
	}
	return w.master.mostReplicas // one that has disconnected may return as the master
}

func (w write) checkMinimum(o opinion) error {
	if !w.hasMinimum() {
		return nil
	}
	need := w.required(o)
	sentinelsCount := w.minimum == AllReplicas && w.asksSentinels
	switch {
	case sentinelsCount && o.knownReplicas == 0 && o.standing == unreported:
		return errUncounted
	case need > 0 && w.acks >= need:
		return nil
	case w.awaited < need: // the count has risen
		return protocol.ErrRepeat
	}
	return &TooFewReplicasError{Have: w.acks, Need: need, sentinel: sentinelsCount}
}

// sentinelsAreCutOff reports whether a failover could be under way without the Sentinels that respond.
func (w write) sentinelsAreCutOff(o opinion) bool {
	return o.standing == unnamed || (o.standing == named && w.needsReplica() && w.acks == 0)
}

// isSilent reports whether the write needs a replica, and the master lists a working one, but none has
// acknowledged the write.
func (w write) isSilent() bool {
	return w.needsReplica() && w.acks == 0 && len(w.master.Working()) > 0
}

// checkSilence tells a failed replica from a master that is cut off, and whose replica may be promoted.
//
// A renewal cannot wait until the replica is declared failed, because its holder would be interrupted. It
// counts if most voters cannot reach the replica either. One that they reach can be promoted at any time:
//
//	 0 s  a renewal reaches the replica, where the lock expires at 30 s
//	 1 s  the link to the replica stalls, but the voters still reach both servers
//	20 s  the master applies a renewal, which the holder would trust until 50 s
//	21 s  the master and the holder are cut off
//	30 s  the promoted replica grants the lock to another holder
//
// Behind one address, nobody can tell. A failed replica is much more likely, so the renewal counts.
func (w write) checkSilence(o opinion) error {
	if !w.isSilent() || o.replicasFailed {
		return nil
	}
	if w.awaited == 0 { // the replica is new, or has recovered
		return protocol.ErrRepeat
	}
	if w.renews() && (o.replicasUnreachable || w.topology == behindOneAddress) {
		return nil
	}
	var addrs []string
	for _, replica := range w.master.Working() {
		addrs = append(addrs, replica.Addr)
	}
	return &TooFewReplicasError{Need: 1, silent: strings.Join(addrs, ", ")}
}

// needsOpinion reports whether anybody can add to the master's responses.
func (w write) needsOpinion() bool {
	if w.topology == onCluster { // a promotion stops the master's writes
		return w.isSilent()
	}
	return w.topology == withSentinel && (w.master.ID != "" || w.minimum == AllReplicas)
}

// These are the ages at which an opinion is requested again.
const (
	objectionLife  = 250 * time.Millisecond
	approvalLife   = time.Second      // without a replica, whose departure would reveal a failover
	countLife      = 10 * time.Second // for AllReplicas
	unansweredLife = 10 * time.Second // for a write that only an objection can fail
)

// isCoveredBy reports whether an opinion is recent enough for the write. An approval of a master whose
// replicas acknowledge its writes lasts until one of them leaves.
func (w write) isCoveredBy(o opinion, now lease.Instant) bool {
	m, age := w.master, now.Sub(o.askedAt)
	isOutdated := o.askedAt == 0 || o.history != m.ID || o.askedAt < max(m.seenAt, m.leftAt)
	isUnexplained := w.isSilent() && !o.replicasFailed
	hasReplica := w.acks > 0 || (!w.needsReplica() && len(m.Working()) > 0)
	failsOnlyByObjection := !w.needsReplica() && !w.mayHaveMissedPromotion(o)
	switch {
	case isOutdated:
		return false
	case o.unanswered && failsOnlyByObjection: // another query would probably time out too
		return age < unansweredLife
	case o.standing == replaced, o.provisional, w.sentinelsAreCutOff(o), isUnexplained:
		return age < objectionLife
	case !hasReplica:
		return age < approvalLife
	case w.minimum == AllReplicas:
		return age < countLife
	}
	return true
}

// A probe records what WAIT has shown about a master whose INFO hides its replicas.
//
// A silent replica cannot be told from a missing one there, so the write counts even if WAIT times out.
// Writes then stop waiting for a while.
type probe struct {
	foundReplica bool          // a replica acknowledged the last WAIT
	interval     time.Duration // between the last timeout and dueAt
	dueAt        lease.Instant // of the next WAIT; 0 unless the last one timed out
}

// These limit the time between two probes. It doubles, because a single timeout may be a short stall.
const (
	minProbeInterval = time.Second
	maxProbeInterval = time.Minute
)

// after returns the state after a WAIT.
func (p probe) after(acknowledged bool, now lease.Instant) probe {
	switch {
	case acknowledged:
		return probe{foundReplica: true}
	case !p.isDue(now): // a concurrent WAIT has timed out in the same stall
		return p
	}
	interval := min(max(2*p.interval, minProbeInterval), maxProbeInterval)
	return probe{interval: interval, dueAt: now.Add(interval)}
}

func (p probe) isDue(now lease.Instant) bool { return now >= p.dueAt }
