package protocol

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// The scripts renew a share throughout its last millisecond, so Inspect must still report it.
func TestShareIsListedThroughoutItsLastMillisecond(t *testing.T) {
	t.Parallel()
	token := lease.Token{ID: lease.NewID(), Ticket: 1, Owner: lease.Owner{Name: "reader"}}
	shares := map[string]string{token.ID: "5000\n1\n4000\n\n" + token.String()}
	for after, want := range map[time.Duration]int{0: 1, 999 * time.Microsecond: 1, time.Millisecond: 0} {
		response := Reply{Now: time.UnixMilli(5000).Add(after)}
		if got := shareEntries(response, sharedLock{capacity: lease.Whole}, shares); len(got) != want {
			t.Errorf("%v after its end: %d shares, want %d", after, len(got), want)
		}
	}
}
