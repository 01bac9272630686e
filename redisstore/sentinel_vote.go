package redisstore

import (
	"slices"
	"time"

	"github.com/redlatch/redlatch/lease"
)

const (
	// promotionDelay is how long the other Sentinels may be unaware that one has promoted a replica.
	promotionDelay = 2 * time.Second

	// demotionDelay is how long Sentinel lets a replaced master accept writes. It waits 8 s, and then
	// acts on the next INFO, which it sends every 10 s.
	demotionDelay = 13 * time.Second
)

// vote returns the Sentinels' opinion on the master of a write. reports has the responses, and listed is
// the number of Sentinels that were asked.
func vote(reports []sentinelReport, listed int, w write, now lease.Instant) opinion {
	m := w.master
	var o opinion
	for _, r := range reports {
		o.knownReplicas = max(o.knownReplicas, countReplicas(r.listedReplicas))
	}
	reports = slices.DeleteFunc(slices.Clone(reports), sentinelReport.isPartial)
	o.unanswered = len(reports) == 0
	identified := slices.DeleteFunc(slices.Clone(reports), sentinelReport.lacksRunID)
	objects := func(r sentinelReport) bool {
		namesAnother := !r.lacksRunID() && !r.names(m, identified, now)
		return !r.isolated && (namesAnother || r.hasReplaced(m))
	}
	switch {
	case slices.ContainsFunc(reports, objects):
		o.standing = replaced
		return o
	case slices.ContainsFunc(reports, sentinelReport.hasJustSwitched):
		o.provisional = true
		return o
	case len(identified) == 0: // pause until Sentinel would have demoted a replaced master
		o.provisional = isRecent(m.leftAt, demotionDelay, now)
		return o
	}

	t := count(identified, m, now)
	o.standing = t.standing

	// Every Sentinel is a voter here, because one that was not asked may reach a replica and promote it.
	o.replicasUnreachable = isMajority(t.unreachableVotes, max(t.sentinels, listed))

	// A Sentinel also reports a healthy replica as failed if only their connection is broken.
	voters := min(t.sentinels, listed)
	failureIsAgreed := t.failedVotes > t.workingVotes && 2*t.failedVotes >= voters
	o.replicasFailed = w.isSilent() && failureIsAgreed

	leftAt := m.leftAt
	if t.replicas > len(m.Replicas) { // one may have left before the Store first saw this master
		leftAt = max(leftAt, m.seenAt)
	}
	sentinelIsMissing := t.approvals < t.sentinels // it may be the one that has promoted the replica
	o.provisional = sentinelIsMissing && isRecent(leftAt, promotionDelay, now)
	return o
}

// A tally sums up the reports of Sentinels of which none objects to a master.
type tally struct {
	standing standing

	approvals        int // from informed Sentinels that name the master
	failedVotes      int // the approvals that report all replicas as failed
	unreachableVotes int // the approvals that reach no replica
	workingVotes     int // from any Sentinel that sees a replica work

	sentinels, replicas int // the most that a Sentinel that names the master knows
}

func count(reports []sentinelReport, m masterState, now lease.Instant) tally {
	t := tally{standing: unnamed}
	for _, r := range reports {
		if r.replicas > 0 {
			t.workingVotes++
		}
		if !r.names(m, reports, now) {
			continue
		}
		t.standing = named
		t.sentinels = max(t.sentinels, r.sentinels)
		t.replicas = max(t.replicas, r.replicas)
		if !r.informed {
			continue
		}
		t.approvals++
		if r.replicasUnreachable {
			t.unreachableVotes++
		}
		if r.replicasFailed {
			t.failedVotes++
		}
	}
	if t.approvals > 0 {
		t.standing = approved
	}
	return t
}

// isRecent reports whether an event happened less than age ago. The time of an event that never
// happened is 0.
func isRecent(at lease.Instant, age time.Duration, now lease.Instant) bool {
	return at != 0 && now.Sub(at) < age
}
