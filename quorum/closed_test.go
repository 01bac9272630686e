package quorum_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/hookstore"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/quorum"
)

func TestReleaseIsFinalIfAMajorityOfClientsIsClosed(t *testing.T) {
	errClosed := &driver.Fault{Kind: driver.Unavailable, Err: errors.New("the client is closed"), Closed: true}
	for _, tt := range []struct {
		what          string
		errs          [3]error
		fails, closed bool
	}{
		{"one closed", [3]error{errClosed, nil, nil}, false, false},
		{"one closed and one down", [3]error{errClosed, errRefused, nil}, true, false},
		{"two closed", [3]error{errClosed, errClosed, nil}, true, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var members []quorum.Member
			var firstCalls atomic.Int64
			for i, n := range cluster(3) {
				store := hookstore.New(n, func(_ context.Context, c hookstore.Call) error {
					if c.Method != "Leave" || tt.errs[i] == nil {
						return c.Send()
					}
					if i == 0 {
						firstCalls.Add(1)
					}
					return tt.errs[i]
				})
				members = append(members, quorum.Member{Name: string(rune('a' + i)), Store: store})
			}
			s, err := quorum.New(members, quorum.Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			c := lease.Claim{ID: lease.NewID(), TTL: time.Minute}
			if _, err := s.Join(t.Context(), "x", c); err != nil {
				t.Fatal(err)
			}
			_, err = s.Leave(t.Context(), "x", c.ID, 0, lease.Seal{})
			if (err != nil) != tt.fails || driver.Closed(err) != tt.closed {
				t.Errorf("%s: Leave = %v, and Closed is %v", tt.what, err, driver.Closed(err))
			}
			time.Sleep(10 * time.Second)
			if n := firstCalls.Load(); n != 1 {
				t.Errorf("%s: the closed client got %d releases", tt.what, n)
			}
		})
	}
}
