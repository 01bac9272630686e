//go:build unix

package open

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/once"
	"github.com/redlatch/redlatch/stores"
	"github.com/redlatch/redlatch/verify/client"
)

// asProcess calls run with a new store and Locker, and then closes them.
func asProcess(t *testing.T, url string, run func(ctx context.Context, l *redlatch.Locker)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*servertest.Patience)
	defer cancel()
	store, err := stores.Open(ctx, url, stores.Options{})
	check(t, err)
	l, err := redlatch.New(store, redlatch.Config{OnUnavailable: redlatch.Wait})
	check(t, err)
	defer func() { check(t, errors.Join(l.Close(t.Context()), store.Close())) }()
	run(ctx, l)
}

// The subtests share their servers, which take longer to start than the checks take to run.
func TestStateOutlivesProcessesAndStores(t *testing.T) {
	kinds := []string{"redis", "postgres", "mysql", "etcd", "zookeeper", "files"}
	urls := make(map[string]string)
	for _, kind := range kinds {
		urls[kind] = servers[kind](t)
	}

	// The window is longer than a ZooKeeper session.
	t.Run("a mark outlives its process", func(t *testing.T) {
		for kind, url := range urls {
			for _, want := range []bool{true, false} {
				asProcess(t, url, func(ctx context.Context, l *redlatch.Locker) {
					if first, err := once.Mark(ctx, l, "report", once.Every(24*time.Hour)); first != want || err != nil {
						t.Errorf("%s: Mark = %v, %v; want %v", kind, first, err, want)
					}
				})
			}
		}
	})

	t.Run("fences increase when a lock moves to another store", func(t *testing.T) {
		var last uint64
		for _, kind := range append(kinds, kinds[0]) {
			asProcess(t, urls[kind], func(ctx context.Context, l *redlatch.Locker) {
				held, err := l.Lock(ctx, "orders", redlatch.Options{})
				check(t, err)
				if held.Fence() <= last {
					t.Errorf("%s: fence %d after %d", kind, held.Fence(), last)
				}
				last = held.Fence()
				check(t, client.Unlock(held))
			})
		}
	})
}
