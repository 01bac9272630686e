package etcdstore

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch/lease"
)

// scriptedWatcher lets a test send the responses of a watch.
type scriptedWatcher struct {
	clientv3.Watcher

	responses chan clientv3.WatchResponse
	cancel    context.CancelFunc // ends the watch, as etcd would
}

func (w *scriptedWatcher) Watch(ctx context.Context, _ string, _ ...clientv3.OpOption) clientv3.WatchChan {
	responses := make(chan clientv3.WatchResponse)
	ctx, w.cancel = context.WithCancel(ctx)
	context.AfterFunc(ctx, func() { close(responses) })
	w.responses = responses
	return responses
}

func (w *scriptedWatcher) send(kind mvccpb.Event_EventType, key string) {
	event := &clientv3.Event{Type: kind, Kv: &mvccpb.KeyValue{Key: []byte(key)}}
	w.responses <- clientv3.WatchResponse{Events: []*clientv3.Event{event}}
}

// newWatchingStore returns a Store that has no server, and can only watch.
func newWatchingStore(t *testing.T) (*Store, *scriptedWatcher) {
	watcher := &scriptedWatcher{}
	s := New(&clientv3.Client{Watcher: watcher}, Options{})
	t.Cleanup(func() { _ = s.Close() })
	return s, watcher
}

// A waiter that is not woken still polls, so a test with a server would only take longer.
func TestWatchWakesTheFirstWaiter(t *testing.T) {
	k := keyspace(Options{}.Keys("n"))
	blocker := lease.Token{ID: lease.NewID(), Ticket: 1}
	other := lease.Token{ID: lease.NewID(), Ticket: 9}
	for name, c := range map[string]struct {
		event      func(*scriptedWatcher)
		duringRead bool // the blockers are unknown
		wakes      bool
	}{
		"watch starts":    {event: func(w *scriptedWatcher) { w.responses <- clientv3.WatchResponse{Created: true} }, wakes: true},
		"watch ends":      {event: func(w *scriptedWatcher) { w.cancel() }, wakes: true},
		"seal is stored":  {event: func(w *scriptedWatcher) { w.send(mvccpb.Event_PUT, k.seal()) }, wakes: true},
		"seal is removed": {event: func(w *scriptedWatcher) { w.send(mvccpb.Event_DELETE, k.seal()) }, wakes: true},
		"blocker leaves":  {event: func(w *scriptedWatcher) { w.send(mvccpb.Event_DELETE, k.claim(blocker)) }, wakes: true},
		"blocker expires": {event: func(w *scriptedWatcher) { w.send(mvccpb.Event_DELETE, k.alive(blocker)) }, wakes: true},
		"another joins":   {event: func(w *scriptedWatcher) { w.send(mvccpb.Event_PUT, k.claim(other)) }},
		"another leaves":  {event: func(w *scriptedWatcher) { w.send(mvccpb.Event_DELETE, k.claim(other)) }},
		"another leaves during a read": {
			event: func(w *scriptedWatcher) { w.send(mvccpb.Event_DELETE, k.claim(other)) }, duringRead: true, wakes: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, watcher := newWatchingStore(t)
				w := s.addWaiter(k, "a")
				if !c.duringRead {
					w.blockers = map[string]bool{blocker.ID: true}
				}
				var polls atomic.Int64
				go func() {
					_, _ = s.waiting.Wait(t.Context(), "n", "a", 0, func(context.Context) (lease.Standing, time.Duration, error) {
						polls.Add(1)
						return lease.Standing{}, time.Hour, nil
					})
				}()
				synctest.Wait()
				c.event(watcher)
				synctest.Wait()
				if woken := polls.Load() > 1; woken != c.wakes {
					t.Errorf("woken = %v, want %v", woken, c.wakes)
				}
			})
		})
	}
}

func TestWatchEndsAfterItsLastWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, watcher := newWatchingStore(t)
		w := s.addWaiter(s.keyspace("n"), "a")
		s.removeWaiter(w, "a")
		synctest.Sleep(watchLinger)
		if n := len(s.watches); n != 0 {
			t.Errorf("%d watches remain, want none", n)
		}
		select {
		case <-watcher.responses:
		default:
			t.Error("the watch is still open")
		}
	})
}
