//go:build unix

package open

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/client"
)

// The test is sequential because it measures the process's heap.
func TestReleasedNamesLeaveNothingInMemory(t *testing.T) {
	const (
		names        = 1000
		bytesPerName = 200
		buffers      = 512 << 10 // a client may open more connections, and keeps their buffers
	)
	for kind, url := range map[string]string{"memory": "mem:", "files": servers["files"](t), "redis": servers["redis"](t)} {
		asProcess(t, url, func(_ context.Context, l *redlatch.Locker) {
			useNames := func(prefix string) {
				for i := range names {
					held, err := l.Lock(t.Context(), fmt.Sprint(prefix, i), redlatch.Options{TTL: time.Hour})
					check(t, err)
					check(t, client.Unlock(held))
				}
			}
			useNames("warm/") // fills maps and pools
			before := heapSize()
			useNames("measured/")
			servertest.Eventually(t, servertest.Patience, kind+": the heap to shrink", func() bool {
				return heapSize()-before < buffers+bytesPerName*names
			})
		})
	}
}

func heapSize() int64 {
	runtime.GC()
	runtime.GC() // the first collection only ages the contents of sync.Pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}
