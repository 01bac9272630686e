package inventory

import (
	"context"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

const runningJob = "job@2026-11-30"

// onceSource has one running once job and takes five seconds to list it.
type onceSource struct{ failures, listings int }

func (s *onceSource) Names(ctx context.Context, _ string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		elapsed.Pause(ctx, 5*time.Second)
		if s.listings++; s.listings <= s.failures {
			yield("", redlatch.ErrUnavailable)
			return
		}
		yield(runningJob, ctx.Err())
	}
}

func (*onceSource) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	if name == runningJob {
		return heldQueue(lease.Owner{}), ctx.Err()
	}
	return lease.Queue{}, ctx.Err()
}

func TestPollDeadlineDoesNotLimitSearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := Poller{Source: &onceSource{}, Name: "job", Deadline: time.Now().Add(time.Second)}
		if s, err := p.Poll(t.Context()); err != nil || s.Name != runningJob {
			t.Errorf("Poll = %q, %v; want %q", s.Name, err, runningJob)
		}
		if _, err := p.Poll(t.Context()); err == nil {
			t.Error("Poll after the deadline succeeded")
		}
	})
}

func TestLookupRetriesSearchOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if s, err := Lookup(t.Context(), &onceSource{failures: 1}, "job"); err != nil || len(s.Running) != 1 {
			t.Errorf("after one timeout: Lookup = %+v, %v; want the running job", s, err)
		}
		if s, err := Lookup(t.Context(), &onceSource{failures: 2}, "job"); err != nil || s.SearchErr == nil {
			t.Errorf("after two timeouts: Lookup = %+v, %v; want SearchErr", s, err)
		}
	})
}
