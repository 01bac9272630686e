package renewal_test

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/renewal"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

type lossRecorder struct {
	renewal.Holder

	lost bool
}

func (r *lossRecorder) Lost(lease.Loss) { r.lost = true }

// A process can be paused between accepting a grant and adding it.
func TestAddReportsAnExpiredLease(t *testing.T) {
	s := renewal.New(t.Context(), memstore.New())
	defer s.Close()
	holder := new(lossRecorder)
	s.Add(&renewal.Entry{Holder: holder}, lease.Terms{TTL: time.Second}, elapsed.Now().Add(-time.Minute), time.Second)
	if !holder.lost {
		t.Error("the holder was not notified")
	}
}
