package lines

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch/lease"
)

func TestMayRestore(t *testing.T) {
	const now, s = lease.Instant(time.Hour), time.Second
	for _, c := range []struct {
		name                      string
		unconfirmed, left, uptime time.Duration
		noRenew, want             bool
	}{
		{"a restart since the last renewal", 5 * s, s, 2 * s, false, true},
		{"an uptime that was rounded up", s / 10, s, s, false, true},
		{"a long lease", 600 * s, s, 0, false, true},
		{"a recent hold without renewals", 5 * s, s, 0, true, true},
		{"an old hold without renewals", RestoreWindow, s, 0, true, false},
		{"a server that has confirmed the hold", 5 * s, s, 7 * s, false, false},
		{"a server whose tickets may have expired", 600 * s, s, RestoreWindow, false, false},
		{"an expired lease", 5 * s, 0, 0, false, false},
	} {
		p := lease.Proof{Acked: now.Add(-c.unconfirmed), Expires: now.Add(c.left), NoRenew: c.noRenew}
		if got := MayRestore(p, c.uptime, now); got != c.want {
			t.Errorf("%s: MayRestore = %v, want %v", c.name, got, c.want)
		}
	}
}
