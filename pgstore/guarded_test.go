package pgstore

import (
	"errors"
	"testing"

	"github.com/redlatch/redlatch/lease"
)

// acquireGuarded acquires the test's lock and opens a guarded transaction.
func acquireGuarded(t *testing.T, s *Store, c lease.Claim) (testHold, transaction) {
	t.Helper()
	name := t.Name() + c.ID
	h, tx := testHold{name, c, join(t, s, name, c, lease.Held)}, transactions(t)["pgx"]()
	if err := tx.guard(h); err != nil {
		t.Fatal(err)
	}
	return h, tx
}

func TestGuardAdmitsReadersButNoWriter(t *testing.T) {
	t.Parallel()
	s := newStore(t, postgres.URL(), Options{})
	h, tx := acquireGuarded(t, s, reader())
	second, writer := reader(), claim(long)
	join(t, s, h.name, second, lease.Held)
	leave(t, s, h.name, h.claim, lease.Held)
	leave(t, s, h.name, second, lease.Held)
	st := join(t, s, h.name, writer, lease.Waiting)
	if err := tx.commit(); err != nil {
		t.Fatal(err)
	}
	awaitGrant(t, s, h.name, writer, st)
}

func TestGuardAdmitsOnlyToFreeSlots(t *testing.T) {
	t.Parallel()
	s := newStore(t, postgres.URL(), Options{})
	h, tx := acquireGuarded(t, s, permit(3))
	join(t, s, h.name, permit(3), lease.Held)
	leave(t, s, h.name, h.claim, lease.Held)
	join(t, s, h.name, permit(3), lease.Held)
	fourth := permit(3)
	st := join(t, s, h.name, fourth, lease.Waiting)
	if err := tx.commit(); err != nil {
		t.Fatal(err)
	}
	awaitGrant(t, s, h.name, fourth, st)
}

// A break removes the holder from the row, so its slot looks free.
func TestGuardKeepsTheSlotOfABrokenHolder(t *testing.T) {
	t.Parallel()
	s := newStore(t, postgres.URL(), Options{})
	h, tx := acquireGuarded(t, s, permit(2))
	join(t, s, h.name, permit(2), lease.Held)
	if _, err := s.Leave(t.Context(), h.name, h.claim.ID, 0, lease.Seal{For: long, Victim: h.claim.ID, By: "ops"}); err != nil {
		t.Fatal(err)
	}
	leave(t, s, h.name, h.claim, lease.Gone) // lifts the seal
	if st, err := s.Join(t.Context(), h.name, permit(2)); !errors.Is(err, errGuarded) {
		t.Errorf("Join = %v, %v; want %v", st.State, err, errGuarded)
	}
	if err := tx.commit(); err != nil {
		t.Fatal(err)
	}
	join(t, s, h.name, permit(2), lease.Held)
}

// One update can grant a claim and break it, so that neither version of the row lists it as a holder.
func TestGuardBlocksGrantThatIsBrokenInSameUpdate(t *testing.T) {
	t.Parallel()
	s := newStore(t, postgres.URL(), Options{})
	h, _ := acquireGuarded(t, s, claim(long))
	next := claim(long)
	remove := func(id string, seal lease.Seal) operation {
		return func(r *record) (lease.Standing, error) { return r.leave(id, 0, seal), nil }
	}
	results := s.submit(t.Context(), target{s.db, s.table.Load(), h.name},
		remove(h.claim.ID, lease.Seal{}), joinOp(next), remove(next.ID, lease.Seal{For: long, Victim: next.ID, By: "ops"}))
	if res := results[1]; res.Err != nil || res.State != lease.Waiting {
		t.Errorf("join = %v, %v; want waiting", res.State, res.Err)
	}
}
