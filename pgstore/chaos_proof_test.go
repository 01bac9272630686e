//go:build proof

package pgstore

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// Connections are terminated at random, and half of the holders never release. A hold lasts from
// when its call was sent, for its TTL minus the allowed clock drift.
func TestHoldsDoNotOverlapWhenConnectionsFail(t *testing.T) {
	const ttl = 300 * time.Millisecond
	address := newDatabase(t)
	end := time.Now().Add(20 * time.Second)
	var mu sync.Mutex
	var heldUntil time.Time // when the last hold expires; zero if it was released
	var last uint64
	var holds, failures atomic.Int64
	var all sync.WaitGroup
	for i := range 6 {
		s := newStore(t, address, Options{})
		all.Go(func() {
			for turn := i; time.Now().Before(end); turn++ {
				c := claim(ttl)
				sent := time.Now()
				st, err := s.Join(t.Context(), "n", c)
				for err == nil && st.State == lease.Waiting && time.Since(sent) < ttl/3 {
					<-time.After(5 * time.Millisecond)
					sent = time.Now()
					st, err = s.Join(t.Context(), "n", c)
				}
				now := time.Now()
				if err != nil {
					failures.Add(1)
				}
				if err == nil && st.State == lease.Held && now.Sub(sent) < ttl-lease.Drift(ttl) {
					holds.Add(1)
					mu.Lock()
					if now.Before(heldUntil) || st.Ticket <= last {
						t.Errorf("acquired ticket %d after %d, %v before the previous lease expired", st.Ticket, last, heldUntil.Sub(now))
					}
					last, heldUntil = st.Ticket, sent.Add(ttl-lease.Drift(ttl))
					mu.Unlock()
					if turn%2 == 0 {
						continue // simulates a crash
					}
					mu.Lock()
					if last == st.Ticket {
						heldUntil = time.Time{}
					}
					mu.Unlock()
				}
				for time.Now().Before(end) {
					if _, err := s.Leave(t.Context(), "n", c.ID, 0, lease.Seal{}); err == nil {
						break
					}
				}
			}
		})
	}
	killer := newPool(t, postgres.URL())
	for time.Now().Before(end) {
		if _, err := killer.Exec(t.Context(), "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = $1 AND random() < 0.3", nameOf(t, address)); err != nil {
			t.Fatal(err)
		}
		<-time.After(30 * time.Millisecond)
	}
	all.Wait()
	if holds.Load() < 20 || failures.Load() == 0 {
		t.Errorf("%d holds and %d failures, want at least 20 and 1", holds.Load(), failures.Load())
	}
	t.Logf("%d holds, %d failures", holds.Load(), failures.Load())
}
