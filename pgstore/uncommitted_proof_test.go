//go:build proof

package pgstore

import (
	"errors"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// In raw mode, Pgpool-II begins a transaction before an INSERT, and never commits it.
func TestUncommittedGrantIsRefused(t *testing.T) {
	server := servertest.Postgres(t)
	execute(t, server.URL(), Schema)
	s := agentStore(t, server.Pgpool(server, "backend_clustering_mode = 'raw'\nload_balance_mode = off"))
	st, err := s.Join(t.Context(), "n", lease.Claim{ID: lease.NewID(), TTL: time.Minute})
	if fault, ok := errors.AsType[*driver.Fault](err); !ok || fault.Kind != driver.Refused {
		t.Errorf("got the state %v and the error %v, want a refusal", st.State, err)
	}
}
