package redisurl

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/opener"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/lease"
)

// A pool timeout counts as an outage, so it must not end a call early.
func TestCallWaitsForThePoolForItsFullTime(t *testing.T) {
	t.Parallel()
	for _, url := range []string{"redis://127.0.0.1", "redis+sentinel://127.0.0.1/service", "redis+cluster://127.0.0.1"} {
		u, err := storeurl.Parse(url)
		if err != nil {
			t.Fatal(err)
		}
		c := newClient(opener.Options{}, u) // does not dial
		var timeout time.Duration
		switch c := c.UniversalClient.(type) {
		case *redis.Client:
			timeout = c.Options().PoolTimeout
		case *redis.ClusterClient:
			timeout = c.Options().PoolTimeout
		}
		if timeout < lease.CallTimeout {
			t.Errorf("%s: PoolTimeout = %v", url, timeout)
		}
		c.close()
	}
}
