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

// beforeSending is a hook that sees each command before it is sent.
type beforeSending func(redis.Cmder)

func (beforeSending) DialHook(next redis.DialHook) redis.DialHook { return next }

func (f beforeSending) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		f(cmd)
		return next(ctx, cmd)
	}
}

func (f beforeSending) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		for _, cmd := range cmds {
			f(cmd)
		}
		return next(ctx, cmds)
	}
}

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
			client.AddHook(beforeSending(func(cmd redis.Cmder) {
				if f := observe.Load(); f != nil {
					(*f)(cmd)
				}
			}))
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
