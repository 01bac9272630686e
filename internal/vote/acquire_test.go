package vote

import (
	"slices"
	"testing"

	"github.com/redlatch/redlatch/lease"
)

func grant(a *Acquire, i int, ticket uint64) {
	a.Answered(i, lease.Standing{State: lease.Held, Ticket: ticket, Prev: ticket - 1}, true)
}

func mustRaise(t *testing.T, a *Acquire, servers []int, fence uint64) {
	t.Helper()
	if got, to := a.Raise(); !slices.Equal(got, servers) || to != fence {
		t.Fatalf("raise %v to %d, want %v to %d", got, to, servers, fence)
	}
}

// Other clients derive the holder's fence from the servers' counters, so it must not revert to a
// lower value.
func TestRaisedFenceDoesNotRevert(t *testing.T) {
	a := NewAcquire(5, 7)
	grant(a, 0, 7)
	grant(a, 1, 9)
	grant(a, 2, 7)
	mustRaise(t, a, []int{0, 2}, 9)
	grant(a, 3, 7) // a majority has now issued 7
	if a.State() != Open || a.Fence() != 9 {
		t.Errorf("state %d with fence %d while servers are raised to 9", a.State(), a.Fence())
	}
	a.Raised(0, 9, true)
	a.Raised(2, 9, true)
	if a.State() != Won || a.Fence() != 9 {
		t.Errorf("state %d with fence %d, want it won with 9", a.State(), a.Fence())
	}
}

// One server fails to raise its counter and the last one issues a higher ticket, so the first fence
// can no longer reach a majority.
func TestFenceWithoutMajorityIsReplaced(t *testing.T) {
	a := NewAcquire(3, 5)
	grant(a, 0, 5)
	grant(a, 1, 6)
	mustRaise(t, a, []int{0}, 6)
	a.Raised(0, 6, false)
	grant(a, 2, 9)
	mustRaise(t, a, []int{1}, 9)
	a.Raised(1, 9, true)
	if a.State() != Won || a.Fence() != 9 {
		t.Errorf("state %d with fence %d, want it won with 9", a.State(), a.Fence())
	}
}
