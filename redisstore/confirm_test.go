//go:build unix

package redisstore

import (
	"context"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
)

func TestConfirm(t *testing.T) {
	t.Parallel()
	master := serveMaster(t)
	s := newStore(t, master.Addr(), Options{})
	ref := acquire(t, s, "held")
	key := s.keys.lock(ref.Name)
	want := func(ref driver.Ref, wantHeld, wantReplicated bool) {
		t.Helper()
		held, replicated, err := s.Confirm(t.Context(), ref)
		if held != wantHeld || replicated != wantReplicated || err != nil {
			t.Fatalf("Confirm = %t, %t, %v, want %t, %t, nil", held, replicated, err, wantHeld, wantReplicated)
		}
	}
	want(ref, false, false)

	replica := startReplica(t, master)
	awaitWorking(t, master, 1)
	expireSurvey(s)
	ref.TTL = 0
	before := mustDo(t, master, "PTTL", key).(int64)
	want(ref, true, true)
	if after := mustDo(t, master, "PTTL", key).(int64); after > before+1 {
		t.Errorf("a TTL of 0 extended the lease from %d ms to %d ms", before, after)
	}

	ref.TTL = 10 * long
	want(ref, true, true)
	if left := time.Duration(mustDo(t, replica, "PTTL", key).(int64)) * time.Millisecond; left <= long {
		t.Errorf("the replica's lease is %v, want about %v", left, ref.TTL)
	}

	other := ref
	other.Name = "free"
	want(other, false, true)

	replica.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if held, replicated, err := s.Confirm(ctx, ref); held || !replicated || err == nil {
		t.Errorf("with a silent replica, Confirm = %t, %t, %v, want false, true and an error", held, replicated, err)
	}
}
