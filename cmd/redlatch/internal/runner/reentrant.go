package runner

import (
	"context"
	"os"
	"slices"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// nested reports whether the environment says that a redlatch run above us has this lock. That
// may be over, or of another store.
func (r *job) nested() bool { return os.Getenv("REDLATCH_LOCK") == r.name }

// canReenter reports whether this run is part of the command of one that holds the lock now, and
// may pass. The environment is not believed: the store is asked. If it is not so any more the
// lock is taken like any other.
func (r *job) canReenter() (bool, error) {
	if !r.o.reentrant || !r.nested() {
		return false, nil
	}
	token, err := lease.ParseToken(os.Getenv("REDLATCH_LEASE"))
	if err != nil {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), r.o.retryStart+time.Second)
	defer cancel()
	q, err := r.locks.Inspect(ctx, r.name)
	if err != nil {
		return false, r.acquireError(err)
	}
	return slices.ContainsFunc(q.Holders(), func(e lease.Entry) bool {
		return e.ID == token.ID && e.Ticket == token.Ticket && lease.TokenTail(e.Owner) == lease.TokenTail(token.Owner)
	}), nil
}
