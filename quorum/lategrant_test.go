package quorum_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// A server's grant arrives after the holder has begun to seal, and its rollback overtakes the holder's
// release. Another server is down, so the seal has a majority only if the rollback stores it.
func TestRollbackOfALateGrantKeepsTheSeal(t *testing.T) {
	const delay = 20 * time.Millisecond
	for what, restores := range map[string]bool{"acquire": false, "restore": true} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := cluster(3)
				s, failing, late := newQuorum(t, nodes), nodes[1], nodes[2]
				acquire := func(name string) driver.Ref {
					c := lease.Claim{ID: lease.NewID(), TTL: 30 * time.Second, NoWait: true}
					st, err := s.Join(t.Context(), name, c)
					if err != nil || st.State != lease.Held {
						t.Fatal(st, err)
					}
					return driver.Ref{Name: name, Token: lease.Token{ID: c.ID, Ticket: st.Ticket}, TTL: c.TTL}
				}
				acquire("first") // only the first round waits for all servers
				late.set(func(n *node) { n.late = delay })
				hold := acquire("x")
				if restores {
					time.Sleep(2 * delay)
					late.wipe()
					s.Renew(t.Context(), []driver.Ref{hold}) // finds that the server lacks the hold
					time.Sleep(delay + delay/2)
					s.Renew(t.Context(), []driver.Ref{hold})
				}
				synctest.Wait()

				failing.set(func(n *node) { n.state = refuses })
				late.set(func(n *node) { n.late = 3 * delay })
				time.AfterFunc(time.Millisecond, func() { late.set(func(n *node) { n.late = 0 }) })
				st, err := s.Leave(t.Context(), "x", hold.Token.ID, 0, lease.Seal{For: time.Hour})
				if err != nil || st.State != lease.Held {
					t.Errorf("Leave = %v, %v; want the state held", st.State, err)
				}
				if q, err := late.Inspect(t.Context(), "x"); err != nil || !q.Seal().Closed() {
					t.Errorf("the late server has the seal %+v, %v; want one for an hour", q.Seal(), err)
				}
			})
		})
	}
}
