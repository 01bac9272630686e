package pgstore

import (
	"testing"

	"github.com/redlatch/redlatch/lease"
)

func TestOnlyTheFirstHolderIsConfirmedByItsRead(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	other, s := newStore(t, address, Options{}), newStore(t, address, Options{})
	statements := countStatements(t, s)
	wantPoll := func(c lease.Claim, state lease.State, wantStatements int64) {
		t.Helper()
		st, _, err := pollOnce(t, s, "n", c.ID)
		if n := statements.others.Swap(0); err != nil || st.State != state || n != wantStatements {
			t.Errorf("poll = %v, %v after %d statements; want %v after %d", st.State, err, n, state, wantStatements)
		}
	}
	first, second := reader(), reader()
	wantPoll(first, lease.Gone, 1)
	h := acquire(t, other, "n")
	join(t, other, "n", first, lease.Waiting)
	join(t, other, "n", second, lease.Waiting)
	wantPoll(first, lease.Waiting, 1)
	leave(t, other, "n", h.claim, lease.Held)
	wantPoll(first, lease.Held, 1)
	wantPoll(second, lease.Held, 2)
}
