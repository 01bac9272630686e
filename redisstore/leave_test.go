//go:build unix

package redisstore

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// A retry by go-redis would find the next holder and report the lock as lost.
func TestAReleaseIsSentOnce(t *testing.T) {
	t.Parallel()
	server := serve(t)
	r := relay.Start(t, server.Addr())
	a, b := newStore(t, r.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	join(t, a, "warm", claim(time.Second), lease.Held)
	leave(t, a, "warm", lease.NewID())
	holder, c := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	st := join(t, b, "n", c, lease.Waiting)
	r.CutReply(isScript(protocol.LeaveScript))
	if st, err := a.Leave(t.Context(), "n", holder.ID, 0, lease.Seal{}); err == nil {
		t.Errorf("a release with a lost response succeeded: %v, once: %v", st.State, st.Once)
	}
	gets(t, b, "n", c, st)
	if v := mustDo(t, server, "GET", "lock:n"); !strings.HasPrefix(fmt.Sprint(v), c.ID) {
		t.Errorf("the key has %v", v)
	}
	if st := leave(t, a, "n", holder.ID); st.State != lease.Gone || st.Holder == nil || !st.Once {
		t.Errorf("the release that is sent again finds %v of %v, once: %v", st.State, st.Holder, st.Once)
	}
}

func TestLeaveAfterPromptJoinWritesNoTombstone(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := newStore(t, server.Addr(), Options{})
	s.kind.ResentAfter = time.Minute // however slow the machine is
	c := claim(long)
	join(t, s, "n", c, lease.Held)
	leave(t, s, "n", c.ID)
	if n := mustDo(t, server, "EXISTS", s.keys.keys("n", c.ID)[5]); n != int64(0) {
		t.Errorf("got a tombstone for a join that was sent only once")
	}
}

// Any operation hands off an expired lock. Here no waiter polls, so the leave must.
func TestLeaveHandsOffExpiredLock(t *testing.T) {
	t.Parallel()
	for _, who := range []string{"the first waiter", "an unknown claim"} {
		t.Run(who, func(t *testing.T) {
			server := serve(t)
			a, b, c := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
			first, next := claim(long), claim(long)
			id := first.ID
			holder := claim(time.Second)
			join(t, a, "n", holder, lease.Held)
			if who == "the first waiter" {
				join(t, b, "n", first, lease.Waiting)
			} else {
				id = lease.NewID()
			}
			join(t, c, "n", next, lease.Waiting)
			pass(t, server, holder.TTL+time.Millisecond)
			leave(t, b, "n", id)
			if v := mustDo(t, server, "GET", "lock:n"); v == nil || !strings.HasPrefix(v.(string), next.ID) {
				t.Errorf("the key has %v", v)
			}
		})
	}
}

// The server sealed the name but its response was lost. The retry must list the name.
func TestSealIsListedAfterLostResponse(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := newStore(t, server.Addr(), Options{})
	c, seal := claim(long), lease.Seal{For: time.Minute, Value: "done", Victim: lease.NewID()}
	join(t, s, "n", c, lease.Held)
	for range 2 {
		if _, err := s.Leave(t.Context(), "n", c.ID, 0, seal); err != nil {
			t.Fatal(err)
		}
		if mustDo(t, server, "ZSCORE", s.keys.seals(), "n") == nil {
			t.Fatal("the name is not listed")
		}
		mustDo(t, server, "DEL", s.keys.seals()) // as if the first response were lost
	}
}

// The Locker withdraws a refused claim unless the Store reports that no copy of its join remains.
func TestBusyJoinReportsPossibleCopies(t *testing.T) {
	t.Parallel()
	server := serve(t)
	r := relay.Start(t, server.Addr())
	acquire(t, newStore(t, server.Addr(), Options{}), "n")
	for name, tt := range map[string]struct {
		maxBackoff time.Duration
		warm       bool
		lost       *protocol.Script
	}{
		"one call":                    {long, false, nil},
		"a batch and a call":          {long, true, nil},
		"a lost batch":                {long, true, &protocol.BatchAcquireScript},
		"a call resent without delay": {-1, false, &protocol.JoinScript},
	} {
		s := storeWith(t, &redis.Options{Addr: r.Addr(), MinRetryBackoff: long, MaxRetryBackoff: tt.maxBackoff}, Options{})
		if tt.warm {
			batching(t, s)
		}
		if tt.lost != nil {
			r.CutReply(isScript(*tt.lost))
		}
		if st := join(t, s, "n", unwilling(claim(long)), lease.Busy); st.Once != (tt.lost == nil) {
			t.Errorf("%s: Once = %v", name, st.Once)
		}
	}
}

// A cluster client returns ErrClosed for a server that it has just dropped.
func TestOneErrClosedIsNotFinal(t *testing.T) {
	t.Parallel()
	client := clientOf(t, &redis.Options{Addr: serve(t).Addr()})
	var failNext atomic.Bool
	client.AddHook(testHook{around: func(_ context.Context, _ []redis.Cmder, send func() error) error {
		if failNext.Swap(false) {
			return redis.ErrClosed
		}
		return send()
	}})
	s, err := New(client, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer withoutIndex(s).Close()
	failNext.Store(true)
	if _, err := s.Leave(t.Context(), "n", lease.NewID(), 0, lease.Seal{}); !errors.Is(err, redis.ErrClosed) || driver.Closed(err) {
		t.Errorf("Leave = %v, want an ErrClosed that can be retried", err)
	}
	failNext.Store(true)
	if _, err := s.Join(t.Context(), "n", claim(long)); !errors.Is(err, redis.ErrClosed) || driver.Closed(err) {
		t.Errorf("Join = %v, want an ErrClosed that can be retried", err)
	}
}
