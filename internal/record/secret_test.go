package record

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// These errors appear in listings and on the dashboard.
func TestErrorsDoNotRevealTokens(t *testing.T) {
	known, id := lease.NewID(), lease.NewID()
	for what, c := range map[string]claimText{
		"malformed": {Token: id + ".x"},
		"duplicate": {Token: lease.Token{ID: known, Ticket: 1}.String(), TTL: time.Minute},
		"bound":     {Token: lease.Token{ID: id, Ticket: 1}.String(), TTL: time.Minute, Bound: []string{"/"}},
	} {
		r := Record{Queue: lease.Queue{Last: 1}, Bound: map[string][]string{known: nil}}
		if err := r.add(c); !errors.Is(err, ErrBroken) || strings.Contains(err.Error(), c.Token[:len(id)]) {
			t.Errorf("%s: %v", what, err)
		}
	}
}
