//go:build unix

package redisstore

import (
	"context"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/lease"
)

// A waiter can learn of its grant by polling, and finish before the grant's message arrives. If that
// message released the lock, it could overtake the holder's own release, whose seal would be lost.
func TestLateGrantMessageDoesNotOvertakeARelease(t *testing.T) {
	t.Parallel()
	for what, seal := range map[string]lease.Seal{"release": {}, "seal": {For: long}} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			var observe atomic.Pointer[func(redis.Cmder)]
			client := redis.NewClient(&redis.Options{Addr: serve(t).Addr()})
			defer client.Close()
			client.AddHook(testHook{around: func(_ context.Context, cmds []redis.Cmder, send func() error) error {
				if f := observe.Load(); f != nil {
					for _, cmd := range cmds {
						(*f)(cmd)
					}
				}
				return send()
			}})
			s, err := New(client, Options{})
			if err != nil {
				t.Fatal(err)
			}
			c := claim(long)
			c.Fence = 1 // a batch would acquire the lock otherwise, and its grants have no message
			ticket := strconv.FormatUint(join(t, s, "x", c, lease.Held).Ticket, 10)

			var delivered, givenBack atomic.Bool
			observe.Store(new(func(cmd redis.Cmder) {
				switch {
				case !slices.Contains(cmd.Args(), any(c.ID)):
				case slices.Contains(cmd.Args(), any(ticket)):
					givenBack.Store(true)
				case !delivered.Swap(true):
					s.onGrant("x", c.ID, ticket, "5000")
				}
			}))
			st, err := s.Leave(t.Context(), "x", c.ID, 0, seal)
			if err != nil || st.State != lease.Held {
				t.Errorf("Leave = %v, %v; want the state held", st.State, err)
			}
			if err := s.Close(); err != nil { // waits for a release in the background
				t.Fatal(err)
			}
			if !delivered.Load() || givenBack.Load() {
				t.Errorf("the message was delivered: %v, and released the lock: %v; want true and false", delivered.Load(), givenBack.Load())
			}
		})
	}
}

// The message can also arrive between a release that failed and its retry.
func TestLateGrantMessageDoesNotOvertakeARetry(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: serve(t).Addr()})
	defer client.Close()
	s, err := New(client, Options{})
	if err != nil {
		t.Fatal(err)
	}
	c := claim(long)
	c.Fence = 1 // a batch would acquire the lock otherwise, and its grants have no message
	ticket := strconv.FormatUint(join(t, s, "x", c, lease.Held).Ticket, 10)

	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.Leave(canceled, "x", c.ID, 0, lease.Seal{For: long}); err == nil {
		t.Fatal("Leave succeeded with a canceled context")
	}
	s.onGrant("x", c.ID, ticket, "5000")
	if err := s.Close(); err != nil { // waits for a release in the background
		t.Fatal(err)
	}

	other, err := New(client, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if st, err := other.Leave(t.Context(), "x", c.ID, 0, lease.Seal{For: long}); err != nil || st.State != lease.Held {
		t.Errorf("the retry returned %v, %v; want the state held", st.State, err)
	}
}
