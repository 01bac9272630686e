package servertimeout

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/lease"
)

func TestOnlyARecentTimeoutExplainsADeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var latest Latest
		check := func(err error, want string) {
			t.Helper()
			if got := latest.Explain(err); got.Error() != want || !errors.Is(got, err) {
				t.Errorf("Explain(%q) = %q, want %q", err, got, want)
			}
		}
		const (
			plain     = "context deadline exceeded"
			explained = plain + "; the server ended an earlier statement: lock timeout"
		)
		check(context.DeadlineExceeded, plain)
		latest.Record(errors.New("lock timeout"))
		check(context.DeadlineExceeded, explained)
		check(latest.Explain(context.DeadlineExceeded), explained)
		check(context.Canceled, "context canceled")
		time.Sleep(lease.CallTimeout + time.Second)
		check(context.DeadlineExceeded, plain)
	})
}
