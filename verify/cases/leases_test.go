//go:build unix

package cases

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

func TestTTL01StoredLeaseMatchesTTL(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		l := p.process(t, "a")
		for _, ttl := range []time.Duration{renewedTTL, renewedTTL + 200*time.Millisecond, renewedTTL + 999*time.Millisecond} {
			for range 2 {
				before := storeTime(t, l)
				held := mustLock(t, l, "ttl01", redlatch.Options{TTL: ttl, NoRenew: true})
				checkLease(t, l, "ttl01", before, ttl)
				mustUnlock(t, held)
			}
		}
	})
}

// checkLease checks that the lock has a lease of ttl that began after before. It uses the store's
// clock, rounded to milliseconds, so call latency does not matter. It retries because a server that
// stalls after reading its clock reports too early an expiry.
func checkLease(t *testing.T, l *redlatch.Locker, name string, before time.Time, ttl time.Duration) {
	t.Helper()
	servertest.Eventually(t, testTimeout, fmt.Sprintf("a lease of %v that began after %v", ttl, before), func() bool {
		q, err := l.Inspect(t.Context(), name)
		if err != nil || len(q.Holders()) != 1 {
			t.Fatalf("inspect: %+v, %v", q, err)
		}
		given := q.Holders()[0].Expires
		if given.After(q.Now.Add(ttl + 2*time.Millisecond)) {
			t.Errorf("a lease of %v requested before %v expires at %v", ttl, q.Now, given)
		}
		return !given.Before(before.Add(ttl - 2*time.Millisecond))
	})
}

func storeTime(t *testing.T, l *redlatch.Locker) time.Time {
	t.Helper()
	q, err := l.Inspect(t.Context(), "nobody")
	if err != nil {
		t.Fatal(err)
	}
	return q.Now
}

func TestTTL05NoTTLMeansTheDefault(t *testing.T) {
	forEachStore(t, func(t *testing.T, p backend) {
		l := p.process(t, "a")
		for _, tt := range []struct{ asked, given time.Duration }{
			{0, redlatch.DefaultTTL},
			{20 * time.Minute, 20 * time.Minute},
			{redlatch.MaxTTL, redlatch.MaxTTL},
		} {
			before := storeTime(t, l)
			sent := time.Now()
			held := mustLock(t, l, "ttl05", redlatch.Options{TTL: tt.asked})
			checkLease(t, l, "ttl05", before, tt.given)
			// The holder counts from the send time and subtracts the drift allowance.
			if until := held.Until(); until.After(time.Now().Add(tt.given)) || until.Before(sent.Add(tt.given-2*lease.Drift(tt.given))) {
				t.Errorf("a lease of %v is trusted until %v", tt.given, until)
			}
			mustUnlock(t, held)
		}
		_, err := l.TryLock(t.Context(), "ttl05", redlatch.Options{TTL: redlatch.MaxTTL + 1}) // there are no unlimited leases
		mustBe(t, err, redlatch.ErrInvalid)
	})
}

func TestTTL11EndedContextSendsNothing(t *testing.T) {
	t.Parallel()
	p := onRedis(t)
	l := p.process(t, "a")
	m := watch(t, p.server)
	mustUnlock(t, mustLock(t, l, "warm", redlatch.Options{}))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, try := range []func(context.Context, string, redlatch.Options) (*redlatch.Held, error){l.TryLock, l.Lock} {
		if _, err := try(ctx, "ttl11", redlatch.Options{}); !errors.Is(err, context.Canceled) {
			t.Errorf("with a canceled context: %v", err)
		}
	}
	if sent := m.seen("ttl11"); len(sent) > 0 {
		t.Errorf("sent: %q", sent)
	}
	if len(m.seen("warm")) == 0 {
		t.Error("the monitor recorded no calls")
	}
}
