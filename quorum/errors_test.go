package quorum_test

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/quorum"
)

func quorumOfFive(t *testing.T, newMember func() driver.Store) *quorum.Store {
	t.Helper()
	var members []quorum.Member
	for i := range 5 {
		members = append(members, quorum.Member{Name: strconv.Itoa(i), Store: newMember()})
	}
	s, err := quorum.New(members, quorum.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func TestWarmupErrorReportsWhenLocksBecomeAvailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := quorumOfFive(t, func() driver.Store { return memstore.New() })
		_, err := s.Join(t.Context(), "x", lease.Claim{ID: lease.NewID(), TTL: time.Second})
		warmup, ok := errors.AsType[*quorum.WarmupError](err)
		if want := "no quorum: servers started too recently to vote; locks become available in 1m0s"; !ok || err.Error() != want {
			t.Fatalf("got %v, want a WarmupError: %s", err, want)
		}
		time.Sleep(warmup.Wait)
		if st, err := s.Join(t.Context(), "x", lease.Claim{ID: lease.NewID(), TTL: time.Second}); st.State != lease.Held {
			t.Errorf("after %v: %v, %v", warmup.Wait, st.State, err)
		}
	})
}

// failing is a member whose joins fail with err.
type failing struct {
	driver.Store
	err error
}

func (f failing) Join(context.Context, string, lease.Claim) (lease.Standing, error) {
	return lease.Standing{}, f.err
}

func TestQuorumIsBusyOnlyIfAMajorityResponds(t *testing.T) {
	down, busy := &driver.Fault{Err: context.DeadlineExceeded}, &driver.Fault{Err: context.DeadlineExceeded, Crowded: true}
	for name, test := range map[string]struct {
		errs []error
		busy bool
	}{
		"all busy":        {[]error{busy, busy, busy, busy, busy}, true},
		"a majority down": {[]error{down, down, down, busy, busy}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			i := -1
			s := quorumOfFive(t, func() driver.Store { i++; return slowly{failing{memstore.New(), test.errs[i]}, time.Duration(i)} })
			for range 10 { // later attempts skip the servers that are down
				_, err := s.Join(t.Context(), "x", lease.Claim{ID: lease.NewID(), TTL: time.Second})
				if driver.Crowded(err) != test.busy || driver.Outage(err) == test.busy {
					t.Fatalf("%s: Join = %v, want busy %v", name, err, test.busy)
				}
			}
		})
	}
}

// slowly delays a member's joins, which determines the order of the responses.
type slowly struct {
	driver.Store
	delay time.Duration
}

func (s slowly) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	time.Sleep(s.delay)
	return s.Store.Join(ctx, name, c)
}

// A failure is an outage only if the recovery of the servers that are down would restore the quorum.
func TestRejectionByMajorityIsNoOutage(t *testing.T) {
	cause := errors.New("failed")
	down, denied, unknown := &driver.Fault{Err: cause}, &driver.Fault{Kind: driver.Denied, Err: cause}, &driver.Fault{Err: cause, Unrecognized: true}
	for name, test := range map[string]struct {
		errs   []error
		outage bool
	}{
		"all down":          {[]error{down, down, down, down, down}, true},
		"a minority denies": {[]error{denied, denied, down, down, down}, true},
		"a majority denies": {[]error{denied, denied, denied, down, down}, false},
		"mixed rejections":  {[]error{denied, unknown, denied, unknown, cause}, false},
		"all unrecognized":  {[]error{unknown, unknown, unknown, unknown, unknown}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			i := -1
			s := quorumOfFive(t, func() driver.Store { i++; return failing{memstore.New(), test.errs[i]} })
			for range 10 { // later attempts skip the servers that failed
				if _, err := s.Join(t.Context(), "x", lease.Claim{ID: lease.NewID(), TTL: time.Second}); err == nil || driver.Outage(err) != test.outage {
					t.Fatalf("%s: Join = %v, want an error with outage %v", name, err, test.outage)
				}
			}
		})
	}
}
