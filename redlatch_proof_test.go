//go:build proof

package redlatch_test

import (
	"context"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/memstore"
)

func TestTenThousandHoldsCostOneGoroutine(t *testing.T) { holdMany(t, 10_000) }

// The process has one processor and several spinning goroutines.
func TestBusyProcessKeepsItsLock(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const ttl = 6 * time.Second
	held := mustLock(t, locker(t, memstore.New(), redlatch.Config{}), "x", redlatch.Options{TTL: ttl})
	var stopped atomic.Bool
	var spinners sync.WaitGroup
	for range 4 {
		spinners.Go(func() {
			for !stopped.Load() { //nolint:staticcheck // spins on purpose
			}
		})
	}
	select {
	case <-held.Context().Done():
		t.Errorf("the hold ended: %v", context.Cause(held.Context()))
	case <-time.After(ttl * 3 / 2):
	}
	stopped.Store(true)
	spinners.Wait()
}

func TestLockersKeepTheirPromisesWithNewSeeds(t *testing.T) { playSeeds(t, rand.Uint64N(1e9), 2000) }
