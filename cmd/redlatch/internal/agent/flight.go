package agent

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/once"
)

// flightGroup lets one request at a time wait in the store for a once job. The others wait here, so
// thousands of tasks that miss the same cache entry cost the store a few calls.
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
	users int           // guarded by flightGroup.mu
	turn  chan struct{} // full while a request calls the store, and after done
	done  chan struct{} // closed once err applies to all users
	err   error
}

// do waits for its turn and calls take, unless an earlier call finds that the job is done or the
// store is unavailable.
func (g *flightGroup) do(ctx context.Context, key flightKey, take func() (*redlatch.Held, error)) (*redlatch.Held, error) {
	f := g.join(key)
	defer g.leave(key, f)
	select {
	case f.turn <- struct{}{}:
	case <-f.done:
		return nil, f.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	held, err := take()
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
	} else {
		<-f.turn
	}
	return held, err
}

func (g *flightGroup) join(key flightKey) *sharedWait {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.flights == nil {
		g.flights = make(map[flightKey]*sharedWait)
	}
	f := g.flights[key]
	if f == nil {
		f = &sharedWait{turn: make(chan struct{}, 1), done: make(chan struct{})}
		g.flights[key] = f
	}
	f.users++
	return f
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

func (g *flightGroup) leave(key flightKey, f *sharedWait) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f.users--
	if f.users == 0 && g.flights[key] == f {
		delete(g.flights, key)
	}
}
