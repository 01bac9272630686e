package runner

import (
	"context"
	"os"
	"slices"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// nested reports whether the environment names this lock as held by an enclosing run. That lock may
// have been released, or may be in another store.
func (r *job) nested() bool { return os.Getenv("REDLATCH_LOCK") == r.name }

// canReenter reports whether --reentrant is set and the store confirms that an enclosing run still
// holds the lock. Otherwise the lock must be acquired as usual.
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
