package redlatch_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// overtaken is a store in which the holder releases its lock just before each Leave arrives.
type overtaken struct {
	driver.Store

	repeated bool // an earlier copy of the Leave got no response, and never arrived
}

func (s overtaken) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	if _, err := s.Store.Leave(ctx, name, id, 0, lease.Seal{}); err != nil {
		return lease.Standing{}, err
	}
	st, err := s.Store.Leave(ctx, name, id, ticket, seal)
	st.Once, st.Repeated = false, s.repeated
	return st, err
}

func TestOutcomeIsUnknownOnlyAfterALostResponse(t *testing.T) {
	for repeated, want := range map[bool]error{false: redlatch.ErrNotHeld, true: redlatch.ErrUnavailable} {
		synctest.Test(t, func(t *testing.T) {
			a, _, m := pair(t)
			operator := locker(t, overtaken{Store: m.Store, repeated: repeated}, redlatch.Config{})
			for _, o := range []redlatch.BreakOptions{{}, {Now: true}, {Take: time.Hour}} {
				held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
				held.Abandon()
				broken, err := operator.Break(t.Context(), "x", o)
				described := broken.Ticket == held.Fence() && broken.Left == time.Minute
				if !errors.Is(err, want) || described != repeated {
					t.Errorf("repeated %t: Break(%+v) = %+v, %v; want %v", repeated, o, broken, err, want)
				}
			}
			held := mustLock(t, a, "x", redlatch.Options{TTL: time.Minute})
			held.Abandon()
			mustBe(t, operator.Release(t.Context(), "x", held.Token()), want)

			// This hold ended before the call began.
			mustBe(t, operator.Release(t.Context(), "x", held.Token()), redlatch.ErrNotHeld)
		})
	}
}
