package agent

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/once"
)

// flightGroup lets one request at a time wait in the store for a once job. The others wait here, so
// thousands of tasks that miss the same cache entry cost the store a few calls.
//
// Requests take turns in order of arrival, with one exception for a cache entry. After a failed
// load, a client can decline the lock because its caller is close to a timeout. Under heavy traffic,
// the queue would then grow faster than it drains, and no caller with time left would reach its
// front. So when a request has given up, the newest follows the next grant to the oldest. At least
// every second turn goes to the oldest, so no request starves.
type flightGroup struct {
	mu      sync.Mutex
	flights map[flightKey]*sharedWait
}

// flightKey has everything that determines whether a result applies to a request.
type flightKey struct {
	lock, fingerprint string
	cache, after      bool
	notice            bool // an outdated record does no harm
	retry             time.Duration
}

type sharedWait struct {
	// These are guarded by flightGroup.mu.
	queue         list.List // a channel for each user, which is closed when it moves to the front
	newestHasTurn bool
	userGaveUp    bool // since the newest last had a turn

	done chan struct{} // closed once err applies to all users
	err  error
}

// do waits for its turn and calls take, unless an earlier call finds that the job is done or the
// store is unavailable.
func (g *flightGroup) do(ctx context.Context, key flightKey, take func() (*redlatch.Held, error)) (held *redlatch.Held, err error) {
	f, place, turn := g.join(key)
	defer func() { g.leave(ctx, key, f, place, held != nil) }()
	if turn != nil {
		recordWait(ctx)
		select {
		case <-turn:
		case <-f.done:
			return nil, f.err
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	held, err = take()
	var share bool
	switch {
	case errors.Is(err, once.ErrDone):
		// The record may have been read, and then removed, before another user joined. Only a
		// call that started after the last join applies to all.
		open := g.stopJoins(key, f)
		share = !open || key.notice
	case errors.Is(err, redlatch.ErrUnavailable) && ctx.Err() == nil:
		g.stopJoins(key, f)
		share = true
	}
	if share {
		f.err = err
		close(f.done)
	}
	return held, err
}

// join queues a request. turn is nil if the request is the first, and may call the store at once.
func (g *flightGroup) join(key flightKey) (f *sharedWait, place *list.Element, turn chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.flights == nil {
		g.flights = make(map[flightKey]*sharedWait)
	}
	f = g.flights[key]
	if f == nil {
		f = &sharedWait{done: make(chan struct{})}
		g.flights[key] = f
	} else {
		turn = make(chan struct{})
	}
	return f, f.queue.PushBack(turn), turn
}

// stopJoins makes later requests start a new wait, and reports whether they could join f until now.
func (g *flightGroup) stopJoins(key flightKey, f *sharedWait) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	open := g.flights[key] == f
	if open {
		delete(g.flights, key)
	}
	return open
}

// leave removes a request from the queue, and passes on its turn.
func (g *flightGroup) leave(ctx context.Context, key flightKey, f *sharedWait, place *list.Element, granted bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	hadTurn := f.queue.Front() == place
	f.queue.Remove(place)
	if !granted && ctx.Err() != nil {
		f.userGaveUp = true
	}
	if f.queue.Len() == 0 && g.flights[key] == f {
		delete(g.flights, key)
	}
	if f.queue.Len() == 0 || !hadTurn || f.isDone() {
		return
	}
	f.newestHasTurn = key.cache && granted && f.userGaveUp && !f.newestHasTurn
	if f.newestHasTurn {
		f.userGaveUp = false
		f.queue.MoveToFront(f.queue.Back())
	}
	close(f.queue.Front().Value.(chan struct{}))
}

func (f *sharedWait) isDone() bool {
	select {
	case <-f.done:
		return true
	default:
		return false
	}
}
