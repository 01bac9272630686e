package pgstore

import (
	"context"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

// pass.sql repeats the simplest case of lease.Queue's rule, and edits the row's JSON as text. A change to
// the rule or the format must change that statement too. See decisions/0025.

// passResult is the result of pass.sql.
type passResult struct {
	declined bool
	row      row // set if the statement declined

	released uint64 // the former holder's ticket
	next     string // the ID of the new holder
}

func scanPassResult(scan scan) (res passResult, err error) {
	res.row, err = scanRow(rejectReadOnly)(func(dest ...any) error {
		return scan(append([]any{&res.declined, &res.released, &res.next}, dest...)...)
	})
	return res, err
}

// mayPass reports whether a release of the claim should try pass.sql. A lock that was granted after a
// wait is likely to have another waiter. Other releases use statements that they can share.
func (s *Store) mayPass(id string) bool {
	c := s.queued.find(id)
	return c != nil && c.isExclusive && c.wasGranted.Load()
}

// attemptToPass is an optimistic attempt at a release, whose read passes the lock to the first waiter if
// it can.
func (u *rowUpdate) attemptToPass(ctx context.Context, q querier) error {
	s, sent := u.store, elapsed.Now()
	res, err := collectOne(ctx, q, scanPassResult, u.table.pass, u.name, queuePrefix(u.releaser), u.rowQueue(), s.inbox)
	if err != nil {
		u.mayHavePassed = u.mayHavePassed || !isRejected(err)
		return err
	}
	if res.declined {
		if err := u.prepareFrom(res.row, sent, noGuardOpen); err != nil {
			return err
		}
		return u.write(ctx, q, writeShared)
	}
	var released result
	released.Standing = waitlist.Dated(lease.Standing{State: lease.Held, Ticket: res.released}, sent)
	u.passed = true
	u.draft = draft{results: []result{released}}
	s.wake(res.next)
	return nil
}

// finishPass completes an update that has called attemptToPass.
func (u *rowUpdate) finishPass() []result {
	if u.passed {
		return u.draft.results // the draft has no record
	}
	u.store.committed(u.draft.record)
	if res := &u.draft.results[0]; res.State == lease.Gone && u.mayHavePassed {
		res.Holder = nil // see leaveOp
	}
	return u.draft.results
}
