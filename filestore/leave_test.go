//go:build unix

package filestore

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

func TestConcurrentReleasesShareOneUpdate(t *testing.T) {
	var updates atomic.Int32 // each reads the clock once
	h := thisHost()
	uptime := h.uptime
	h.uptime = func() time.Duration { updates.Add(1); return uptime() }
	s, err := open(t.TempDir(), Options{}, h)
	must(t, err)
	defer s.Close()
	s.beginClose() // a sweep would also read the clock
	<-s.housekeepingDone

	readers := make([]lease.Claim, 50)
	for i := range readers {
		readers[i] = claim(time.Hour)
		readers[i].Mode = lease.Shared
		join(t, s, "n", readers[i])
	}
	sh := s.shardOf("n")
	must(t, s.lockShard(t.Context(), sh))
	var releases sync.WaitGroup
	for _, c := range readers[1:] {
		releases.Go(func() {
			if st, err := s.Leave(t.Context(), "n", c.ID, 0, lease.Seal{}); err != nil || st.State != lease.Held {
				t.Errorf("Leave = %v, %v; want held", st.State, err)
			}
		})
	}
	servertest.Eventually(t, servertest.Patience, "all releases to queue", func() bool {
		sh.leaves.mu.Lock()
		defer sh.leaves.mu.Unlock()
		return len(sh.leaves.pending) == len(readers)-1
	})
	updates.Store(0)
	sh.release()
	releases.Wait()

	if n := updates.Load(); n != 1 {
		t.Errorf("%d updates, want 1", n)
	}
	if q, err := s.Inspect(t.Context(), "n"); err != nil || len(q.Claims) != 1 || q.Claims[0].ID != readers[0].ID {
		t.Errorf("Inspect = %+v, %v; want only the first reader", q.Claims, err)
	}
}
