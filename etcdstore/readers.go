package etcdstore

import (
	"cmp"
	"slices"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// A transaction adds at most txnClaims claims, so reading the queue before each would make the cost
// of n readers quadratic. A reader needs no read while the lock has only readers and no seal. That
// stays true until the next join or seal, and either of those fails the reader's transaction.

// maxRememberedReaders limits the IDs in a remembered view, which does not see releases.
const maxRememberedReaders = 4096

func notReader(c lease.Claim) bool { return c.Mode != lease.Shared }

// rememberReaders keeps v for the next batch, if the lock has only readers. q is the queue that the
// joins in results committed at the given revision.
func (s *Store) rememberReaders(v *view, q *lease.Queue, results []joinResult, revision int64) {
	if len(results) == 1 || len(v.claims) >= maxRememberedReaders || v.seal.revision != 0 || len(v.expired) > 0 ||
		slices.ContainsFunc(q.Claims, func(e lease.Entry) bool { return notReader(e.Claim) }) {
		return
	}
	for _, r := range results {
		if r.added != nil {
			v.claims[r.added.token.ID] = r.added
		}
	}
	first := q.Claims[0] // where the span starts
	first.Expires = time.Time{}
	next := *v
	next.entries, next.remembered = []lease.Entry{first}, true
	next.last, next.ticketRevision = q.Last, revision
	next.ticketCreated = cmp.Or(next.ticketCreated, revision)
	s.readers.Store(&next)
}

// recallReaders returns the remembered view if all claims are new readers of its lock, or nil.
func (s *Store) recallReaders(k keyspace, claims []joinRequest) *view {
	v := s.readers.Load()
	if v == nil || v.keys != k || !s.readers.CompareAndSwap(v, nil) {
		return nil
	}
	if slices.ContainsFunc(claims, func(c joinRequest) bool { return notReader(c.Claim) || v.claims[c.ID] != nil || v.tombstones[c.ID] }) {
		return nil
	}
	v.now = time.Now()
	return v
}
