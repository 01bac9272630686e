package docs

import (
	"context"
	"regexp"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/flight"
	"github.com/redlatch/redlatch/memstore"
)

// mapCache is a cache whose entries never expire.
type mapCache struct{ entries sync.Map }

func (c *mapCache) Get(_ context.Context, key string) ([]byte, error) {
	entry, _ := c.entries.Load(key)
	value, _ := entry.([]byte)
	return value, nil
}

func (c *mapCache) Set(_ context.Context, key string, value []byte, _ time.Duration) error {
	c.entries.Store(key, value)
	return nil
}

// One replica computes a value from old data, while another invalidates it as docs/go/recipes.md advises.
func TestAdvisedForgetDiscardsAComputationInProgress(t *testing.T) {
	advice := regexp.MustCompile("call `(\\w+)\\.Forget`").FindStringSubmatch(pages(t)["docs/go/recipes.md"])
	if advice == nil {
		t.Fatal("docs/go/recipes.md does not say which Forget to call")
	}
	synctest.Test(t, func(t *testing.T) {
		const key = "roles/7"
		ctx, store, cache := t.Context(), memstore.New(), new(mapCache)
		t.Cleanup(func() { _ = store.Close() })
		newReplica := func() (do func(context.Context, string, time.Duration, func(context.Context) (string, error)) (string, error), forget func() error) {
			group, err := flight.New(locker(t, store), flight.Options{})
			if err != nil {
				t.Fatal(err)
			}
			if advice[1] == "group" {
				return group.Do, func() error { return group.Forget(ctx, key, time.Hour) }
			}
			cached := flight.WithCache[string](group, cache)
			return cached.Do, func() error { return cached.Forget(ctx, key) }
		}
		slowDo, _ := newReplica()
		do, forget := newReplica()

		forgotten := make(chan struct{})
		var slowCall sync.WaitGroup
		slowCall.Go(func() {
			_, err := slowDo(ctx, key, time.Hour, func(context.Context) (string, error) {
				<-forgotten
				return "member", nil
			})
			if err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		if err := forget(); err != nil {
			t.Error(err)
		}
		close(forgotten)
		slowCall.Wait()

		role, err := do(ctx, key, time.Hour, func(context.Context) (string, error) { return "removed", nil })
		if role != "removed" || err != nil {
			t.Errorf("after Forget, Do = %q, %v, want the new role", role, err)
		}
	})
}
