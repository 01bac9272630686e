package pgstore

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// The application's pool has the pooler's only connection to the server. The pooler accepts a private
// connection, but never serves it.
func TestReleaseWaitsForThePoolBehindAFullPooler(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"pgxpool", "database/sql"} {
		for _, poolWait := range []time.Duration{300 * time.Millisecond, 3500 * time.Millisecond} {
			t.Run(fmt.Sprint(kind, "/", poolWait), func(t *testing.T) {
				t.Parallel()
				servertest.RetryIfStalled(t, 500*time.Millisecond, func() error { return releaseBehindFullPooler(t, kind, poolWait) })
			})
		}
	}
}

// releaseBehindFullPooler releases one lock and seals another. Meanwhile the application occupies its
// pool for poolWait at a time, as often as fits in the time of a release.
func releaseBehindFullPooler(t *testing.T, kind string, poolWait time.Duration) error {
	address := postgres.BouncerWith(t, "pool_mode = session\ndefault_pool_size = 1")
	s, occupy := storesOnPoolsOfOne(t, address)[kind]()
	locks, err := redlatch.New(s, redlatch.Config{Prefix: lease.NewID()})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = locks.Close(t.Context()) }()
	var holds []*redlatch.Held
	for name, sealFor := range map[string]time.Duration{"released": 0, "sealed": long} {
		held, err := locks.Lock(t.Context(), name, redlatch.Options{TTL: long, HoldAtLeast: sealFor})
		if err != nil {
			return err
		}
		holds = append(holds, held)
	}
	var application sync.WaitGroup
	defer application.Wait()
	released := make(chan struct{})
	vacate := occupy()
	application.Go(func() {
		for busyFor := poolWait; ; busyFor += poolWait {
			time.Sleep(poolWait)
			vacate()
			select {
			case <-released:
				return
			default:
			}
			if busyFor+poolWait > lease.CallTimeout {
				return
			}
			vacate = occupy()
		}
	})
	results := make(chan error)
	for _, held := range holds {
		go func() { results <- held.Unlock() }()
	}
	err = errors.Join(<-results, <-results)
	close(released)
	if err != nil {
		return err
	}
	for name, wantUsed := range map[string]bool{"released": false, "sealed": true} {
		if q, err := locks.Inspect(t.Context(), name); err != nil || q.Used() != wantUsed {
			return fmt.Errorf("%s: Used is %v, and the error is %w", name, q.Used(), err)
		}
	}
	return nil
}
