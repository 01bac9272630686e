package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/lease"
)

func TestWhoShowsTheFenceRangeOfASharedClaim(t *testing.T) {
	q := lease.Queue{Now: time.Now(), Claims: []lease.Entry{{Ticket: 1128, Room: 128, Granted: time.Now()}}}
	if page := view.LockPage("x", &q); !strings.Contains(page, "1000 to 1128") {
		t.Errorf("the range is missing from:\n%s", page)
	}
}
