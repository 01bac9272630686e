package pgstore

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// writtenAhead changes all rows as if the database's clock had been an hour ahead when they were
// written. Claims keep their tickets.
func writtenAhead(t *testing.T, address string) {
	t.Helper()
	execute(t, address, fmt.Sprintf("UPDATE redlatch_locks SET at = at + %[1]d, until = until + %[1]d, "+
		"last = CASE queue WHEN '' THEN last + %[1]d ELSE last END", time.Hour.Microseconds()))
}

// Hazard: A clock that was ahead is corrected.
// Safeguard: New leases and seals use the current time, and the last ticket is kept.
func TestLeasesAndSealsExpireAfterClockIsCorrected(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	s := newStore(t, address, Options{})
	var last uint64
	for _, name := range []string{"leased", "sealed"} {
		h := acquire(t, s, name)
		leave(t, s, name, h.claim, lease.Held)
		last = h.st.Ticket + uint64(time.Hour.Microseconds())
	}
	writtenAhead(t, address)

	join(t, s, "leased", claim(minTTL), lease.Held)
	h := acquire(t, s, "sealed")
	if h.st.Ticket <= last {
		t.Errorf("ticket %d follows %d", h.st.Ticket, last)
	}
	if _, err := s.Leave(t.Context(), h.name, h.claim.ID, 0, lease.Seal{For: minTTL}); err != nil {
		t.Fatal(err)
	}
	// Older releases count from the column at, so it must follow the clock too.
	if n := count(t, newPool(t, address), "SELECT count(*) FROM redlatch_locks WHERE greatest(at, until) > "+nowSQL+" + $1", long.Microseconds()); n > 0 {
		t.Fatalf("%d rows are still timed by the wrong clock", n)
	}
	for _, name := range []string{"leased", "sealed"} {
		c := claim(long)
		st, err := s.Join(t.Context(), name, c)
		if err != nil {
			t.Fatal(err)
		}
		awaitGrant(t, s, name, c, st)
	}
}

// The step backward may be the error, and be undone later.
func TestBackwardStepShortensNothing(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	s := newStore(t, address, Options{})
	held, sealed := acquire(t, s, "held"), acquire(t, s, "sealed")
	if _, err := s.Leave(t.Context(), sealed.name, sealed.claim.ID, 0, lease.Seal{For: long}); err != nil {
		t.Fatal(err)
	}
	writtenAhead(t, address)
	if out := s.Renew(t.Context(), []driver.Ref{held.ref(long)})[0]; out.Err != nil || out.State != lease.Held || out.Lease > long {
		t.Fatalf("Renew = %v for %v, %v; want held for at most %v", out.State, out.Lease, out.Err, long)
	}
	for _, name := range []string{held.name, sealed.name} {
		join(t, s, name, claim(2*time.Hour), lease.Waiting)
		if q, err := s.Inspect(t.Context(), name); err != nil || q.Due().Sub(q.Now) < time.Hour {
			t.Errorf("%s ends in %v, error %v; want its original end", name, q.Due().Sub(q.Now), err)
		}
	}
}

// After the clock has been set back, a row can be written at the same time as an earlier version.
func TestDelayedWriteFailsWhenTimeRecurs(t *testing.T) {
	t.Parallel()
	address := newSchema(t)
	s := newStore(t, address, Options{})
	first := acquire(t, s, "n")
	leave(t, s, "n", first.claim, lease.Held)
	table := s.table.Load()
	rows, err := s.readRows(t.Context(), table, table.read.many, encode([]string{"n"}))
	if err != nil {
		t.Fatal(err)
	}
	delayed, err := rows[0].parse()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := delayed.queue.Join(claim(long), delayed.now()); err != nil {
		t.Fatal(err)
	}

	acquire(t, s, "n")
	execute(t, address, fmt.Sprintf("UPDATE redlatch_locks SET at = %d", delayed.at))
	if err := s.write(t.Context(), s.db, target{db: s.db, table: table, name: "n"}, delayed, writeAlone); !errors.Is(err, errConflict) {
		t.Fatalf("write = %v, want %v", err, errConflict)
	}
}
