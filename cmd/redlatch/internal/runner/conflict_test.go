package runner

import (
	"strings"
	"testing"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lease"
)

// During an outage, a local fallback reads only the local lock, which the waiter itself may hold.
func TestOwnLocalClaimDoesNotShowThatALockIsFree(t *testing.T) {
	t.Parallel()
	held := &redlatch.HeldError{Name: "n", Holder: &lease.Holder{Owner: lease.Owner{Name: "ann"}}}
	for action, want := range map[UnavailableAction]string{UnavailableLocal: "held by ann", UnavailableRun: nowFree} {
		r := &job{o: &Options{OnUnavailable: action}, waiter: &waiter{store: &monitor{ids: map[string]string{"own": "n"}}}}
		q := lease.Queue{Claims: []lease.Entry{{ID: "own"}}}
		if got := r.describeBlocker(q, nil, held); !strings.HasPrefix(got, want) {
			t.Errorf("with --on-unavailable %s, the lock is %q, want %q", action, got, want)
		}
	}
}
