//go:build unix

package redisstore

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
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
	err := clientOf(t, &redis.Options{Addr: master.Addr()}).Watch(t.Context(), func(tx *redis.Tx) error {
		want(ref, true, true)
		_, err := tx.TxPipelined(t.Context(), func(pipe redis.Pipeliner) error { return pipe.Ping(t.Context()).Err() })
		return err
	}, key)
	if err != nil {
		t.Errorf("a TTL of 0 changed the lock's key: %v", err)
	}

	ref.TTL = 10 * long
	want(ref, true, true)
	if left := mustDo(t, replica, "PTTL", key).(int64); left <= long.Milliseconds() {
		t.Errorf("the replica's lease is %d ms, want about %v", left, ref.TTL)
	}

	other := ref
	other.Name = "free"
	want(other, false, true)

	restricted := as(t, master, "user", "~other:*", "&*", "+@all")
	if _, _, err := restricted.Confirm(t.Context(), ref); protocol.ServerCode(err) != "NOPERM" {
		t.Errorf("without permission for the key, Confirm returned %v", err)
	}

	replica.Stop()
	want(ref, true, true)

	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if held, replicated, err := newStore(t, master.Addr(), Options{Replicas: 1}).Confirm(ctx, ref); held || !replicated || err == nil {
		t.Errorf("without a required replica, Confirm = %t, %t, %v, want false, true and an error", held, replicated, err)
	}
}
