package lease_test

import (
	"maps"
	"reflect"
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

// The encoding, its cache and the parser each list the fields of an Owner. This test finds a
// field that one of them omits.
func TestEveryOwnerFieldSurvivesAToken(t *testing.T) {
	for _, field := range reflect.VisibleFields(reflect.TypeFor[lease.Owner]()) {
		var owner lease.Owner
		samples := []any{"text", 7, map[string]string{"k": "v"}}
		i := slices.IndexFunc(samples, func(sample any) bool { return reflect.TypeOf(sample) == field.Type })
		if i < 0 {
			t.Fatalf("add a sample of type %v for %s", field.Type, field.Name)
		}
		reflect.ValueOf(&owner).Elem().FieldByIndex(field.Index).Set(reflect.ValueOf(samples[i]))

		// The zero Owner fills the cache, and the second round of each Owner reads it.
		for _, want := range []lease.Owner{{}, {}, owner, owner} {
			token, err := lease.ParseToken(lease.Token{ID: lease.NewID(), Ticket: 1, Owner: want}.String())
			if err != nil || !reflect.DeepEqual(token.Owner, want) {
				t.Errorf("%s: parsed %#v, %v; want %#v", field.Name, token.Owner, err, want)
			}
		}
	}
}

func TestBackslashesAreShownAsTyped(t *testing.T) {
	owner := lease.Owner{Name: `CORP\ops` + "\x1b", Command: `\\host\job "a"` + "\n"}
	if got, want := owner.String(), `CORP\ops\x1b ("\\host\job \"a\"\n")`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
