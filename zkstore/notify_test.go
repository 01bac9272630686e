package zkstore

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

// A waiter that is not woken still polls, so a test with a server would only take longer.
func TestEventsWakeWaiters(t *testing.T) {
	peerEvent := func(kind zk.EventType) func(*testing.T, *Store) {
		return func(t *testing.T, s *Store) {
			changed := make(chan zk.Event, 1)
			changed <- zk.Event{Type: kind}
			sess := &session{store: s, ctx: t.Context()}
			sess.watchPeer("peer", changed)
		}
	}
	type woken struct{ first, second bool }
	for name, c := range map[string]struct {
		event func(*testing.T, *Store)
		want  woken
	}{
		"notification": {
			event: func(_ *testing.T, s *Store) { s.onNotification(notification{Name: "n", Claims: []string{"second"}}) },
			want:  woken{second: true},
		},
		"missed notifications": {
			event: func(_ *testing.T, s *Store) { s.onMissedNotifications() },
			want:  woken{first: true},
		},
		"another session ends":       {event: peerEvent(zk.EventNodeDeleted), want: woken{first: true}},
		"watch of a session is lost": {event: peerEvent(zk.EventNotWatching), want: woken{first: true}},
		"own session ends": {
			event: func(_ *testing.T, s *Store) {
				s.session = &session{}
				s.dropSession(s.session)
			},
			want: woken{first: true, second: true},
		},
		"another waiter fails": {
			event: func(t *testing.T, s *Store) {
				s.closed = true
				if _, err := s.Wait(t.Context(), "n", "third", 0); err == nil {
					t.Error("Wait succeeded on a closed Store")
				}
			},
			want: woken{first: true, second: true},
		},
		"Close": {
			event: func(_ *testing.T, s *Store) { _ = s.Close() },
			want:  woken{first: true, second: true},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &Store{waiters: waitlist.List{OneLooks: true}}
				first, second := countPolls(t, s, "first"), countPolls(t, s, "second")
				c.event(t, s)
				synctest.Wait()
				if got := (woken{first: first.Load() > 1, second: second.Load() > 1}); got != c.want {
					t.Errorf("woken = %+v, want %+v", got, c.want)
				}
			})
		})
	}
}

// countPolls starts a waiter for the lock "n", and returns after its first poll.
func countPolls(t *testing.T, s *Store, id string) *atomic.Int64 {
	var polls atomic.Int64
	go func() {
		_, _ = s.waiters.Wait(t.Context(), "n", id, 0, func(context.Context) (lease.Standing, time.Duration, error) {
			polls.Add(1)
			return lease.Standing{}, time.Hour, nil
		})
	}()
	synctest.Wait()
	return &polls
}

// Nothing would report the end of a session that is remembered as alive without a watch.
func TestPeerIsForgottenWhenItsWatchIsLost(t *testing.T) {
	sess := &session{store: &Store{}, ctx: t.Context()}
	sess.peers.set("peer", true)
	changed := make(chan zk.Event, 1)
	changed <- zk.Event{Type: zk.EventNotWatching}
	sess.watchPeer("peer", changed)
	if alive, known := sess.peers.get("peer"); known {
		t.Errorf("the peer is still known, with alive = %v", alive)
	}
}
