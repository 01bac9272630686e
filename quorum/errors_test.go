package quorum_test

import (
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
