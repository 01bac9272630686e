package admin

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

// losingStore applies every write. It loses the responses to those for names that contain lose.
type losingStore struct {
	driver.Store

	lose string
}

func (s *losingStore) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	st, err := s.Store.Leave(ctx, name, id, ticket, seal)
	if seal.Closed() && strings.Contains(name, s.lose) {
		return lease.Standing{}, errors.New("connection reset")
	}
	return st, err
}

func TestUnconfirmedPauseAndResumeAreAudited(t *testing.T) {
	for _, via := range []string{"cli", ViaDashboard} {
		synctest.Test(t, func(t *testing.T) {
			store := &losingStore{Store: memstore.New(), lose: "pause"}
			ctx, locks := t.Context(), must(redlatch.New(store, redlatch.Config{}))
			defer func() { _ = locks.Close(context.Background()) }()
			op := Operator{Locks: locks, Via: via}
			wantAudited := func(outcome string, failure error) {
				t.Helper()
				records, _, err := ReadTrail(ctx, locks, AuditQuery{Limit: 1})
				if err != nil || len(records) == 0 || records[0].Outcome != outcome || !records[0].Unconfirmed {
					t.Fatalf("trail = %v, %v; want an unconfirmed %q", records, err, outcome)
				}
				if failure == nil || !strings.Contains(failure.Error(), records[0].ID) {
					t.Errorf("the error %v lacks the record's ID", failure)
				}
			}
			_, err := op.Pause(ctx, "job", time.Hour, "")
			wantAudited(Paused, err)
			_, err = op.Resume(ctx, "job")
			wantAudited(Resumed, err)

			store.lose = jobstate.Root // includes the trail
			_, err = op.Pause(ctx, "job", time.Hour, "")
			if err == nil || strings.Contains(err.Error(), "audit") {
				t.Errorf("Pause = %v, want an error without the ID of a record that may be missing", err)
			}
		})
	}
}
