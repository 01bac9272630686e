package redisstore

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/listing"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// renewBatch is the number of renewals per pipeline, which keeps a call to a few milliseconds.
const renewBatch = 500

// Renew implements [driver.Store].
func (s *Store) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	if protocol.ClusterOf(s.client) == nil {
		return s.renewAll(ctx, refs)
	}
	// A renewal that waits for a replica cannot follow a redirect. A batch is not repeated, because that
	// would delay its other results, and its caller repeats failures.
	for began := elapsed.Now(); ; {
		outcomes := s.renewPerMaster(ctx, refs)
		wasRedirected := len(refs) == 1 && protocol.ServerCode(outcomes[0].Err) == "MOVED"
		if !wasRedirected || !s.retryMigration(ctx, began, outcomes[0].Err) {
			return outcomes
		}
	}
}

// renewPerMaster renews on each cluster master separately. A cluster pipeline waits for all masters, so
// one that hangs would time out every renewal.
func (s *Store) renewPerMaster(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	of := make(map[protocol.Conn][]int)
	for i, ref := range refs {
		server, _ := protocol.ServerOf(ctx, s.client, s.keys.lock(ref.Name)) // on error, the renewal repeats the lookup
		of[server] = append(of[server], i)
	}
	outcomes := make([]driver.Outcome, len(refs))
	var work sync.WaitGroup
	for _, its := range of {
		work.Go(func() {
			some := make([]driver.Ref, len(its))
			for n, i := range its {
				some[n] = refs[i]
			}
			for n, out := range s.renewAll(ctx, some) {
				outcomes[its[n]] = out
			}
		})
	}
	work.Wait()
	return outcomes
}

func (s *Store) renewAll(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	outcomes := make([]driver.Outcome, 0, len(refs))
	for batch := range slices.Chunk(refs, renewBatch) {
		outcomes = append(outcomes, s.renewOrRestore(ctx, batch)...)
	}
	s.markEvicted(ctx, refs, outcomes)
	return outcomes
}

// renewSome renews refs in one pipeline, and repeats those that meet a stale connection. Behind a
// sharding proxy, the others keep their results.
func (s *Store) renewSome(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	outcomes := s.renewOnce(ctx, refs)
	for stale := (reconnector{store: s}); ; {
		var failure error
		var again []driver.Ref
		var indexes []int
		for i, out := range outcomes {
			failure = cmp.Or(failure, out.Err)
			if protocol.Demoted(out.Err) || connectionLost(out.Err) {
				again, indexes = append(again, refs[i]), append(indexes, i)
			}
		}
		reconnect := stale.retry(failure)
		if !reconnect {
			return outcomes
		}
		for n, out := range s.renewOnce(ctx, again) {
			outcomes[indexes[n]] = out
		}
	}
}

func (s *Store) renewOnce(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	all := make([]protocol.Renewal, len(refs))
	for i, ref := range refs {
		all[i] = protocol.Renewal{Keys: s.keys.keys(ref.Name, ref.Token.ID), Token: ref.Token, TTL: ref.TTL, Fence: min(ref.Fence, lease.MaxTicket)}
	}
	type batchResult struct {
		replies []protocol.Reply
		errs    []error
	}
	sentAt := elapsed.Now()
	got, err := bound.Call(ctx, func() (batchResult, error) {
		c, done := s.reserve.forRenewal(ctx)
		defer done()
		replies, errs := s.operations.Over(c).Renew(ctx, all)
		return batchResult{replies, errs}, nil
	})
	outcomes := make([]driver.Outcome, len(refs))
	for i, ref := range refs {
		switch {
		case err != nil:
			outcomes[i].Err = fault(err)
		case got.errs[i] != nil:
			outcomes[i].Err = fault(s.explain(ref.Name, got.errs[i]))
		default:
			outcomes[i] = s.renewed(ref, got.replies[i], sentAt)
		}
	}
	return outcomes
}

func (s *Store) renewed(ref driver.Ref, r protocol.Reply, sentAt lease.Instant) driver.Outcome {
	s.responded.Store(true)
	st, err := r.Standing(ref.Token.ID, sentAt)
	if err != nil {
		return driver.Outcome{Err: fault(err)}
	}
	if st.State == lease.Held && listing.IsAbandoned(ref.Token.Owner) { // a quorum renews a grant to raise its fence
		s.forgetMark(ref.Name, ref.Token.ID, st.Lease)
		return driver.Outcome{Standing: st}
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	s.book.Renewed(ref.Name, ref.Token, st, sentAt)
	return driver.Outcome{Standing: st}
}
