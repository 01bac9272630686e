package drivertest

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

func TestFaultyInjectsFaults(t *testing.T) {
	tests := []struct {
		what    string
		faults  Faults
		lost    bool // the call returns ErrLost
		applied bool // the join is applied immediately
		later   bool // the join is applied after Settle
	}{
		{"no faults", Faults{}, false, true, true},
		{"the request is lost", Faults{LoseRequest: 1}, true, false, false},
		{"the reply is lost", Faults{LoseReply: 1}, true, true, true},
		{"the call is late", Faults{Late: 1, Lag: time.Second}, true, false, true},
		{"the call is duplicated", Faults{Twice: 1}, false, true, true},
		{"the call is slow", Faults{Delay: time.Second}, false, true, true},
	}
	for _, test := range tests {
		t.Run(test.what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const seed = 3
				store := memstore.New()
				f := NewFaulty(store, seed, test.faults)
				c := lease.Claim{ID: lease.NewID(), TTL: time.Minute}
				_, err := f.Join(t.Context(), "x", c)
				if errors.Is(err, ErrLost) != test.lost {
					t.Errorf("error %v (seed %d)", err, seed)
				}
				var fault *driver.Fault
				if test.lost && (!errors.As(err, &fault) || fault.Kind != driver.Unavailable) {
					t.Errorf("error %v, want kind Unavailable (seed %d)", err, seed)
				}
				applied := func() bool {
					q, _ := store.Inspect(t.Context(), "x")
					return len(q.Claims) == 1
				}
				if applied() != test.applied {
					t.Errorf("applied: %v (seed %d)", applied(), seed)
				}
				f.Settle()
				if applied() != test.later {
					t.Errorf("applied after Settle: %v (seed %d)", applied(), seed)
				}
			})
		})
	}
}

// This is the sequence shown in Faulty's doc comment.
func TestFaultyLeavesNothingAfterALateJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const seed = 3
		store := memstore.New()
		f := NewFaulty(store, seed, Faults{Late: 1, Lag: time.Second})
		c := lease.Claim{ID: lease.NewID(), TTL: time.Minute}
		_, _ = f.Join(t.Context(), "x", c)
		f.Set(Faults{})
		if st, err := f.Join(t.Context(), "x", c); st.State != lease.Held {
			t.Fatalf("%v, error %v (seed %d)", st.State, err, seed)
		}
		if st, err := f.Leave(t.Context(), "x", c.ID, 0, lease.Seal{}); st.State != lease.Held || err != nil {
			t.Errorf("Leave returned %v, error %v (seed %d)", st.State, err, seed)
		}
		f.Settle()
		if q, _ := store.Inspect(t.Context(), "x"); len(q.Claims) != 0 {
			t.Errorf("the late join has the lock (seed %d)", seed)
		}
	})
}
