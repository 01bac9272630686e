package lease_test

import (
	"maps"
	"slices"
	"testing"

	"github.com/redlatch/redlatch/lease"
)

// The cache must never return another owner's encoding.
func TestEachOwnerHasItsOwnText(t *testing.T) {
	owners := map[string]lease.Owner{
		".":                        {},
		".u=a":                     {Name: "a"},
		".h=a":                     {Host: "a"},
		".c=a":                     {Command: "a"},
		".r=a":                     {Runner: "a"},
		".n=a":                     {Note: "a"},
		".p=1":                     {PID: 1},
		".l.k=v&u=a":               {Name: "a", Labels: map[string]string{"k": "v"}},
		".c=a&h=a&n=a&p=1&r=a&u=a": {Name: "a", Host: "a", Command: "a", Runner: "a", Note: "a", PID: 1},
	}
	for range 2 {
		for _, want := range slices.Sorted(maps.Keys(owners)) {
			for range 2 {
				if got := lease.TokenTail(owners[want]); got != want {
					t.Errorf("%q, want %q", got, want)
				}
			}
		}
	}
}
