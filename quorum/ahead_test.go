package quorum_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// Failed rounds have left one server with a higher counter. Join, Inspect and Leave must report the
// same fence, regardless of the order of the responses.
func TestOneServerIsAhead(t *testing.T) {
	for _, c := range []struct {
		name string
		late int // the server that responds after the round has ended
		far  bool
	}{
		{"and late", 2, false},
		{"and in time", 1, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := cluster(3)
				far := uint64(time.Now().Add(time.Minute).UnixMicro())
				ahead := lease.Claim{ID: lease.NewID(), TTL: time.Second, Fence: far, NoWait: true}
				if _, err := nodes[2].now.Join(t.Context(), "x", ahead); err != nil {
					t.Fatal(err)
				}
				if _, err := nodes[2].now.Leave(t.Context(), "x", ahead.ID, 0, lease.Seal{}); err != nil {
					t.Fatal(err)
				}
				nodes[c.late].late = 10 * time.Millisecond
				s, observer := newQuorum(t, nodes), newQuorum(t, nodes)
				mine := lease.Claim{ID: lease.NewID(), TTL: 10 * time.Second, NoWait: true}
				held, err := s.Join(t.Context(), "x", mine)
				if err != nil || held.State != lease.Held {
					t.Fatalf("%v, %v", held.State, err)
				}
				if (held.Ticket > far) != c.far || held.Prev >= held.Ticket {
					t.Errorf("fence %d after %d, one server is at %d", held.Ticket, held.Prev, far)
				}
				time.Sleep(time.Second) // let the slow server grant it
				q, err := observer.Inspect(t.Context(), "x")
				if err != nil || len(q.Claims) != 1 || q.Claims[0].Ticket != held.Ticket {
					t.Errorf("others see %v, %v, want it held with %d", q.Claims, err, held.Ticket)
				}
				nodes[c.late].late, nodes[0].late = 0, 10*time.Millisecond
				st, err := s.Leave(t.Context(), "x", mine.ID, 0, lease.Seal{})
				if err != nil || st.State != lease.Held || st.Ticket != held.Ticket {
					t.Errorf("held with %d, left as %v with %d, %v", held.Ticket, st.State, st.Ticket, err)
				}
			})
		})
	}
}

// Prev must be below the fence, even if one of the granting servers had a higher counter.
func TestPrevIsBelowFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(5)
		far := uint64(time.Now().Add(time.Minute).UnixMicro())
		ahead := lease.Claim{ID: lease.NewID(), TTL: time.Second, Fence: far, NoWait: true}
		if _, err := nodes[0].now.Join(t.Context(), "x", ahead); err != nil {
			t.Fatal(err)
		}
		if _, err := nodes[0].now.Leave(t.Context(), "x", ahead.ID, 0, lease.Seal{}); err != nil {
			t.Fatal(err)
		}
		for i, n := range nodes {
			n.late = time.Duration(i+1) * time.Millisecond // the server with the higher counter responds first
		}
		nodes[4].state = refuses
		for range 2 {
			held, err := newQuorum(t, nodes).Join(t.Context(), "x", lease.Claim{ID: lease.NewID(), TTL: time.Second, NoWait: true})
			if err != nil || held.State != lease.Held || held.Prev >= held.Ticket {
				t.Fatalf("%v with %d after %d, %v", held.State, held.Ticket, held.Prev, err)
			}
			time.Sleep(2 * time.Second)
		}
	})
}

// When Join returns Left, no server may still have the claim.
func TestJoinRollsBackBeforeReportingLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		c := lease.Claim{ID: lease.NewID(), TTL: 10 * time.Second, NoWait: true}
		if _, err := nodes[2].now.Leave(t.Context(), "x", c.ID, 0, lease.Seal{}); err != nil {
			t.Fatal(err)
		}
		nodes[0].slow = 10 * time.Millisecond // its rollback is slow
		nodes[1].late, nodes[2].late = 10*time.Millisecond, 5*time.Millisecond
		s := newQuorum(t, nodes)
		st, err := s.Join(t.Context(), "x", c)
		if err != nil || st.State != lease.Left {
			t.Fatalf("Join = %v, %v; want left", st.State, err)
		}
		for i, n := range nodes {
			if n.holds(t, "x") != 0 {
				t.Errorf("server %d still has the claim", i)
			}
		}
	})
}
