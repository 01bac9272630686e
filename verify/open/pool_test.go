//go:build unix

package open

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// The application can neither occupy nor enlarge the pool of a store that was opened from a URL.
func TestHungServerIsNotBlamedOnThePoolOfAURL(t *testing.T) {
	for name, start := range map[string]func(*testing.T) (url, address string){
		"mysql": func(t *testing.T) (url, address string) {
			server := servertest.MySQL(t, servertest.MySQLConfig{})
			return server.URL() + "?pool_size=1", server.Addr()
		},
		"postgres": func(t *testing.T) (url, address string) {
			server := servertest.Postgres(t)
			return server.URL() + "&pool_size=4", server.Addr() // three are not in the pool
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url, address := start(t)
			link := servertest.NewLink(t, address, 0)
			store := openURL(t, strings.Replace(url, address, link.Addr(), 1))
			defer store.Close()
			join := func(timeout time.Duration) error {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				id := lease.NewID()
				_, err := store.Join(ctx, id, lease.Claim{ID: id, TTL: time.Minute})
				return err
			}
			check(t, join(servertest.Patience))
			link.Block()
			var calls sync.WaitGroup
			defer calls.Wait()
			defer link.Unblock()
			calls.Go(func() { _ = join(servertest.Patience) }) // occupies the pool
			for range 5 {
				if err := join(20 * time.Millisecond); !errors.Is(err, context.DeadlineExceeded) || strings.Contains(err.Error(), "pool") {
					t.Errorf("Join = %v, want a timeout that names no pool", err)
				}
			}
		})
	}
}
