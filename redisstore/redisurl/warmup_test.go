package redisurl_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/quorum"
	"github.com/redlatch/redlatch/stores"
)

// Redis does not respond to the TLS handshake with which a new store checks an outage. If that check
// took the call's whole time, a limited wait would report silence instead of the server's error.
func TestReportedOutageReturnsBeforeTheDeadline(t *testing.T) {
	t.Parallel()
	var hosts []string
	for range 3 {
		hosts = append(hosts, servertest.Redis(t, servertest.RedisConfig{}).Addr())
	}
	store, err := stores.Open(t.Context(), "redlock://"+strings.Join(hosts, ",")+"?longest_ttl=1h", stores.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	servertest.Eventually(t, servertest.Patience, "a warm-up error before the deadline", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), lease.CallTimeout/2)
		defer cancel()
		_, err := store.Join(ctx, lease.NewID(), lease.Claim{ID: lease.NewID(), TTL: quorum.DefaultLongestTTL})
		_, warming := errors.AsType[*quorum.WarmupError](err)
		return warming && ctx.Err() == nil
	})
}
