package etcdstore

import (
	"maps"
	"testing"

	"github.com/redlatch/redlatch/lease"
)

func TestBlockers(t *testing.T) {
	var entries []lease.Entry
	for _, c := range []lease.Claim{{ID: "holder"}, {ID: "first"}, {ID: "second"}, {ID: "reader", Mode: lease.Shared}} {
		entries = append(entries, lease.Entry{Claim: c})
	}
	for waiter, want := range map[string]map[string]bool{
		"first":  {"holder": true, "first": true},
		"second": {"first": true, "second": true},
		"reader": nil,
	} {
		if got := blockers(entries, map[string]int{waiter: 1}); !maps.Equal(got, want) || (got == nil) != (want == nil) {
			t.Errorf("blockers of %s: %v, want %v", waiter, got, want)
		}
	}
}
