//go:build proof

package pgstore

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// A synchronous standby is promoted right after the lock is acquired.
func TestLockSurvivesFailover(t *testing.T) {
	for _, busy := range []bool{false, true} {
		primary := servertest.Postgres(t)
		standby := primary.Replica()
		primary.Query("ALTER SYSTEM SET synchronous_standby_names = '*'")
		primary.Query("SELECT pg_reload_conf()")
		servertest.Eventually(t, servertest.Patience, "commits to wait for the standby", func() bool {
			return primary.Query("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'") == "1"
		})
		address := strings.Replace(primary.URL(), primary.Addr(), primary.Addr()+","+standby.Addr(), 1) + "&target_session_attrs=read-write"
		s := newStore(t, with(address, "synchronous_commit=off"), Options{})
		join(t, s, "first", claim(long), lease.Held)
		mine, next := claim(long), claim(long)
		h := testHold{"n", mine, join(t, s, "n", mine, lease.Held)}
		var holds []testHold
		if busy {
			holds = acquireUntilKilled(t, primary)
		} else {
			primary.Kill()
		}
		standby.Promote()
		servertest.Eventually(t, servertest.Patience, "the standby to take over", func() bool {
			_, err := s.Inspect(t.Context(), "n")
			return err == nil
		})
		for _, h := range append(holds, h) {
			renew(t, s, h)
		}
		st := join(t, s, "n", next, lease.Waiting)
		if st.Ticket <= h.st.Ticket {
			t.Errorf("ticket %d after %d", st.Ticket, h.st.Ticket)
		}
		leave(t, s, "n", mine, lease.Held)
		awaitGrant(t, s, "n", next, st)
	}
}

// acquireUntilKilled kills the server while groups are in flight, and returns all reported holds.
func acquireUntilKilled(t *testing.T, server *servertest.PostgresServer) (holds []testHold) {
	s := newStore(t, with(server.URL(), "synchronous_commit=off&pool_max_conns=4"), Options{})
	statements := countStatements(t, s)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var mu sync.Mutex
	var work sync.WaitGroup
	for range 64 {
		work.Go(func() {
			for {
				c := claim(long)
				st, err := s.Join(ctx, c.ID, c)
				if err != nil {
					return
				}
				mu.Lock()
				holds = append(holds, testHold{c.ID, c, st})
				mu.Unlock()
			}
		})
	}
	servertest.Eventually(t, servertest.Patience, "acquires to be combined", func() bool { return statements.shared.Load() >= 20 })
	server.Kill()
	cancel()
	work.Wait()
	return holds
}

// An asynchronous standby is promoted without the release, whose announcement arrives late.
func TestAnnouncementIsNotTrustedAfterAFailover(t *testing.T) {
	primary := servertest.Postgres(t)
	standby := primary.Replica()
	address := strings.Replace(primary.URL(), primary.Addr(), primary.Addr()+","+standby.Addr(), 1) + "&target_session_attrs=read-write"
	h := newHandoff(t, address, acquireAfterWait)
	joinedAt := primary.Query("SELECT pg_current_wal_lsn()")
	servertest.Eventually(t, servertest.Patience, "the standby to receive the join", func() bool {
		return standby.Query("SELECT pg_last_wal_replay_lsn() >= '"+joinedAt+"'") == "t"
	})
	standby.Promote()
	payloads := h.release()
	primary.Kill()
	servertest.Eventually(t, servertest.Patience, "the waiter to reach the new primary", func() bool {
		_, err := h.waiter.Inspect(t.Context(), h.hold.name)
		hasLostListener := h.waiter.listener.err.Load() != h.waiter.queued.find(h.claim.ID).listenerStatus
		return err == nil && hasLostListener
	})
	h.deliver(payloads...)
	h.mustRead(lease.Waiting)
}
