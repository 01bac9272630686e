//go:build unix

package torture

import (
	"math"
	"strings"
	"testing"

	"github.com/anishathalye/porcupine"
)

func TestLinearizabilityModel(t *testing.T) {
	lock := func(id string, fence uint64, from, to int64) porcupine.Operation {
		return porcupine.Operation{Input: operation{id: id}, Output: outcome{known: true, held: fence > 0, fence: fence}, Call: from, Return: to}
	}
	unlock := func(id string, from, to int64) porcupine.Operation {
		return porcupine.Operation{Input: operation{id: id, leave: true}, Output: outcome{known: true}, Call: from, Return: to}
	}
	unanswered := func(op porcupine.Operation) porcupine.Operation {
		op.Output, op.Return = outcome{}, math.MaxInt64
		return op
	}
	for name, c := range map[string]struct {
		ops   []porcupine.Operation
		wrong bool
	}{
		"one after the other":                 {[]porcupine.Operation{lock("a", 1, 0, 1), unlock("a", 2, 3), lock("b", 2, 4, 5)}, false},
		"concurrent release and grant":        {[]porcupine.Operation{lock("a", 1, 0, 1), unlock("a", 2, 5), lock("b", 2, 3, 4)}, false},
		"refused while it is held":            {[]porcupine.Operation{lock("a", 1, 0, 1), lock("b", 0, 2, 3), unlock("a", 4, 5)}, false},
		"refused while it is free":            {[]porcupine.Operation{lock("a", 1, 0, 1), unlock("a", 2, 3), lock("b", 0, 4, 5)}, true},
		"two holders":                         {[]porcupine.Operation{lock("a", 1, 0, 1), lock("b", 2, 2, 3), unlock("a", 4, 5)}, true},
		"repeated fence":                      {[]porcupine.Operation{lock("a", 1, 0, 1), unlock("a", 2, 3), lock("b", 1, 4, 5)}, true},
		"unacknowledged release takes effect": {[]porcupine.Operation{lock("a", 1, 0, 1), unanswered(unlock("a", 2, 0)), lock("b", 2, 3, 4)}, false},
		"a release that is sent twice and deletes the next holder's lock": {[]porcupine.Operation{
			lock("a", 1, 0, 1), unlock("a", 2, 9), lock("b", 2, 3, 4), lock("c", 3, 5, 6), unlock("b", 7, 8),
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			l := linear{names: map[string]*linearName{"x": {ops: c.ops}}}
			found := l.check()
			if found.Undecided > 0 || (len(found.Wrong) > 0) != c.wrong {
				t.Errorf("%v: %s", found, strings.Join(found.Wrong, "\n"))
			}
		})
	}
}
