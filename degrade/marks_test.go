package degrade

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/listing"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

func TestOnlyAbandonedMarksAreForgotten(t *testing.T) {
	for label, remembered := range map[string]int{listing.AbandonedMark: 0, listing.SealedMark: 1} {
		s, err := New(memstore.New(), memstore.New(), Options{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close() })
		c := lease.Claim{ID: lease.NewID(), TTL: time.Hour, NoWait: true, Owner: lease.Owner{Labels: map[string]string{listing.MarkLabel: label}}}
		if st, err := s.Join(t.Context(), "event", c); err != nil || st.State != lease.Held {
			t.Fatalf("Join = %+v, %v", st, err)
		}
		if len(s.claims) != remembered {
			t.Errorf("with the label %q, the Store remembers %d claims, want %d", label, len(s.claims), remembered)
		}

		// A caller withdraws its claim if it is canceled during the join.
		if st, err := s.Leave(t.Context(), "event", c.ID, 0, lease.Seal{}); err != nil || st.State != lease.Held {
			t.Errorf("Leave = %+v, %v", st, err)
		}
		if q, err := s.Inspect(t.Context(), "event"); err != nil || len(q.Claims) > 0 {
			t.Errorf("after Leave, the claims are %+v, error %v", q.Claims, err)
		}
	}
}
