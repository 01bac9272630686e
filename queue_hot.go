package redlatch

import (
	"cmp"

	"github.com/redlatch/redlatch/lease"
)

// hotState is the part of a localQueue that detects a hot lock.
//
// The store keeps one Note and one set of Labels for each claim, so requests that differ in them
// have separate queues and share no turn. On a lock that changes hands too quickly for anyone to read
// them, requests omit them and use one queue.
type hotState struct {
	shortHolds  int // consecutive holds shorter than maxHotHold, including those of children
	lastRelease lease.Instant
}

// A lock is hot after hotHolds consecutive short holds, until none has ended for hotTimeout.
const hotHolds = 16

func (q *localQueue) isHot(now lease.Instant) bool {
	return q.contention != nil && q.shortHolds == hotHolds && now.Sub(q.lastRelease) < hotTimeout
}

// updateHotState counts the release of h for isHot.
func (q *localQueue) updateHotState(h *hold, now lease.Instant) {
	root := cmp.Or(q.parent, q)
	root.markContended()
	root.lastRelease = now
	root.shortHolds = min(root.shortHolds+1, hotHolds)
	if canHandOff := h.l.features.FIFO; !canHandOff || now.Sub(h.lease().Start()) >= maxHotHold {
		root.shortHolds = 0
	}
}

// parentOf returns the queue that a request with the given key uses on a hot lock, and creates it if
// necessary. It returns nil for a semaphore, and for a request without a Note or Labels.
func (qs *localQueues) parentOf(key queueKey) *localQueue {
	if key.owner == "" || !key.exclusive() {
		return nil
	}
	key.owner = ""
	if parent := qs.all.find(key); parent != nil {
		return parent
	}
	return qs.create(key, nil)
}

// omitsOwner reports whether enter would omit the request's Note and Labels whatever their values.
// They then need not be encoded, which costs more than a handoff.
func (qs *localQueues) omitsOwner(r *request) bool {
	if r.o.Slots != 0 || !r.canQueueLocally() {
		return false
	}
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.all.find(r.queueKey()) // the request has no owner yet
	return q != nil && q.children == 0 && q.isHot(r.start)
}

// maxOwnerSize returns an upper bound on the size of the request's encoded owner.
func (r *request) maxOwnerSize() int {
	const perByte, perField = len("%FF"), len("&l.=")
	size := r.l.ownerSize + perField + perByte*len(r.o.Note)
	for key, value := range r.o.Labels {
		size += perField + perByte*(len(key)+len(value))
	}
	return size
}
