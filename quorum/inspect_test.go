package quorum_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/lease"
)

func TestInspectChoosesAmongDifferentSeals(t *testing.T) {
	// Each character describes a server: the hours that its seal lasts, "-" for none, "x" for down.
	for servers, want := range map[string]string{
		"12x":   "2", // the first server missed the replacement of its seal
		"21x":   "2",
		"112xx": "2",
		"112":   "1", // a failed write reached one server
		"1112x": "1",
		"21-":   "1", // the lock opens when the shorter seal ends
		"12-":   "1",
		"2--":   "",
	} {
		t.Run(servers, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := cluster(len(servers))
				for i, c := range servers {
					if c == 'x' {
						nodes[i].state = refuses
					} else if c != '-' {
						sealNode(t, nodes[i], lease.Seal{For: time.Duration(c-'0') * time.Hour, Value: string(c)})
					}
				}
				q, err := newQuorum(t, nodes).Inspect(t.Context(), "n")
				if got := q.Seal().Value; err != nil || got != want {
					t.Errorf("servers %s: seal %q, error %v; want seal %q", servers, got, err, want)
				}
			})
		})
	}
}

func TestMinorityDoesNotExtendSeal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := cluster(3)
		for i, d := range []time.Duration{time.Hour, time.Second, time.Minute} {
			sealNode(t, nodes[i], lease.Seal{For: d})
		}
		if q, err := newQuorum(t, nodes).Inspect(t.Context(), "n"); err != nil || q.Seal().For != time.Minute {
			t.Errorf("sealed for %v, error %v; want 1m", q.Seal().For, err)
		}
	})
}

func sealNode(t *testing.T, n *node, seal lease.Seal) {
	t.Helper()
	c := lease.Claim{ID: lease.NewID(), TTL: time.Second}
	if _, err := n.Join(t.Context(), "n", c); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Leave(t.Context(), "n", c.ID, 0, seal); err != nil {
		t.Fatal(err)
	}
}
