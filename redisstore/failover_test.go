//go:build unix

package redisstore

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// told returns a channel that receives a value when any of the store's claims may be lost.
func told(t *testing.T, s *Store) <-chan struct{} {
	t.Helper()
	all := make(chan struct{}, 1)
	t.Cleanup(s.Notify(func(n driver.Notice) {
		if n == (driver.Notice{}) {
			select {
			case all <- struct{}{}:
			default:
			}
		}
	}))
	return all
}

// known waits until the store has recorded the server's run_id.
func known(t *testing.T, s *Store) {
	t.Helper()
	eventually(t, "the server's run_id", func() bool {
		s.identity.mu.Lock()
		defer s.identity.mu.Unlock()
		return s.identity.node != ""
	})
}

func mustReceive(t *testing.T, all <-chan struct{}, what string) {
	t.Helper()
	select {
	case <-all:
	case <-time.After(servertest.Patience):
		t.Errorf("%s, but no notice was sent", what)
	}
}

// The first query times out.
func TestRunIDQueryIsRetried(t *testing.T) {
	t.Parallel()
	r := relay.Start(t, serve(t).Addr())
	s := newStore(t, r.Addr(), Options{})
	question := r.Hold(relay.Command("info")) // forever; the next one passes
	s.subscriber.start()
	<-question.Caught()
	known(t, s)
}

func TestRestartNotifiesAllHolders(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := newStore(t, server.Addr(), Options{})
	all := told(t, s)
	join(t, s, "x", claim(time.Hour), lease.Held)
	known(t, s)
	eventually(t, "a subscription", func() bool { return s.subscriber.subscription().id > 0 })
	mustDo(t, server, "CLIENT", "KILL", "TYPE", "pubsub")
	eventually(t, "a new subscription", func() bool { return s.subscriber.subscription().id > 1 })
	select {
	case <-all:
		t.Error("a broken connection triggered a check of all locks")
	default:
	}
	server.Restart()
	mustReceive(t, all, "the server restarted")
}

// The subscription and the commands reach different servers, as after an unnoticed failover.
func TestSubscriptionOnAnotherServerIsReplaced(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	b.subscriber.open(t.Context())
	before := b.subscriber.subscription()
	b.subscriber.mu.Lock()
	b.subscriber.now.marker += "elsewhere" // the server does not know this marker
	b.subscriber.mu.Unlock()
	holder, c := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	st := join(t, b, "n", c, lease.Waiting)
	eventually(t, "another subscription", func() bool { return b.subscriber.subscription().id > before.id })
	leave(t, a, "n", holder.ID)
	gets(t, b, "n", c, st)
}

func TestWaitersAfterARestartAllFinish(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a := newStore(t, server.Addr(), Options{})
	join(t, a, "n", claim(long), lease.Held)
	var work sync.WaitGroup
	for range 10 {
		s := newStore(t, server.Addr(), Options{})
		c := claim(long)
		st := join(t, s, "n", c, lease.Waiting)
		work.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
			defer cancel()
			for st.State != lease.Held {
				next, err := s.Wait(ctx, "n", c.ID, st.Rev)
				if ctx.Err() != nil {
					t.Error("a waiter hangs")
					return
				}
				if err == nil {
					st = next
				}
			}
			if _, err := s.Leave(ctx, "n", c.ID, 0, lease.Seal{}); err != nil {
				t.Error(err)
			}
		})
	}
	server.Restart() // nothing was saved
	work.Wait()
}
