package redisstore

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// index maintains the process's record: a set on the server with the names that it holds or waits
// for. The first change is written immediately and later ones in batches within half a second, so
// short-lived locks cost nothing and never appear. Store.mu guards the fields.
//
// The record expires unless it is refreshed. Names reads all records instead of using SCAN, whose
// cost grows with the database. Marks, seals and locks that are still held after their Store is
// closed go in a list that all processes share; see list.go.
type index struct {
	s            *Store
	written      map[string]struct{} // the names that are in the record
	changed      map[string]struct{} // names whose use began or ended since the last batch
	unlisted     []unlistedHold      // waiting to be added to the shared list
	running      bool
	clientClosed bool
	first        sync.Once
	wake         chan struct{} // capacity 1
	pause        time.Duration // before each batch but the first
	timeout      time.Duration // for each write to the record or the shared list
}

const (
	indexPause   = 400 * time.Millisecond // leaves 100 ms for the write
	indexTimeout = time.Second
	indexLife    = time.Minute
	indexRefresh = 20 * time.Second
	indexBatch   = 1000
)

func (x *index) init(s *Store) {
	x.s, x.pause, x.timeout = s, indexPause, indexTimeout
	x.written, x.changed = make(map[string]struct{}), make(map[string]struct{})
	x.wake = make(chan struct{}, 1)
}

// note records that the use of a name began or ended.
func (x *index) note(name string) {
	x.changed[name] = struct{}{}
	if !x.running && !x.s.closed {
		x.running = true
		x.s.work.Go(x.run)
	}
	x.wakeUp()
}

func (x *index) wakeUp() {
	select {
	case x.wake <- struct{}{}:
	default:
	}
}

// run maintains the record until the Store has no claims or is closed.
func (x *index) run() {
	refresh := time.NewTicker(indexRefresh)
	defer refresh.Stop()
	x.first.Do(func() {
		x.write(false) // redlatch run lists its lock before its command starts
		if x.s.kind.Cluster == nil {
			x.s.identity.learn()
		}
	})
	for {
		select {
		case <-x.wake:
			select {
			case <-time.After(x.pause):
			case <-x.s.quit:
			}
			x.write(false)
			if x.inUse() {
				x.s.subscriber.watchBreaks() // even if the write failed
				x.s.watchRestarts()
			}
		case <-refresh.C:
			x.s.prune()
			x.write(true)
		case <-x.s.quit:
			x.addLasting()
			x.write(false)
			return
		}
		stopped := x.stopIfIdle()
		x.s.reserve.trim()
		if stopped {
			return
		}
	}
}

// stopIfIdle reports whether run can return. The next change starts it again.
func (x *index) stopIfIdle() bool {
	x.s.mu.Lock()
	defer x.s.mu.Unlock()

	x.running = !x.clientClosed && (!x.s.book.Empty() || len(x.written) > 0 || len(x.unlisted) > 0)
	return !x.running
}

func (x *index) inUse() bool {
	x.s.mu.Lock()
	defer x.s.mu.Unlock()

	return !x.s.book.Empty()
}

// write updates the record and the shared list. A failure affects no lock, and the next refresh
// rewrites the record.
func (x *index) write(refresh bool) {
	defer x.flush()
	add, remove := x.diff()
	if len(add)+len(remove) == 0 && !(refresh && x.inUse()) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), x.timeout)
	defer cancel()
	there, err := x.send(ctx, add, remove)
	if err == nil && !there {
		if all := x.all(); len(all) > len(add) { // the record expired or the server changed, so rewrite it
			_, err = x.send(ctx, all, nil)
		}
	}
	if err != nil {
		x.forget(err)
	}
}

// all returns the names that are in the record.
func (x *index) all() []string {
	x.s.mu.Lock()
	defer x.s.mu.Unlock()

	return slices.Collect(maps.Keys(x.written))
}

// forget makes the next refresh rewrite the record after an error.
func (x *index) forget(err error) {
	x.s.mu.Lock()
	defer x.s.mu.Unlock()

	x.clientClosed = errors.Is(err, redis.ErrClosed)
	maps.Copy(x.changed, x.written)
	clear(x.written)
}

// diff returns the pending changes and marks them as written.
func (x *index) diff() (add, remove []string) {
	x.s.mu.Lock()
	defer x.s.mu.Unlock()

	for name := range x.changed {
		_, written := x.written[name]
		switch used := x.s.book.Used(name); {
		case used && !written:
			add = append(add, name)
			x.written[name] = struct{}{}
		case written && !used:
			remove = append(remove, name)
			delete(x.written, name)
		}
	}
	x.changed = make(map[string]struct{}) // clear would keep the memory
	return add, remove
}

func (x *index) send(ctx context.Context, add, remove []string) (there bool, err error) {
	there = true
	for first := true; first || len(add)+len(remove) > 0; first = false {
		some, gone := add[:min(len(add), indexBatch)], remove[:min(len(remove), indexBatch)]
		add, remove = add[len(some):], remove[len(gone):]
		e := protocol.RecordUpdate{Process: x.s.process, Life: indexLife, Add: some, Remove: gone}
		was, err := bound.Call(ctx, func() (bool, error) {
			c, done := x.s.reserve.forRenewal(ctx)
			defer done()
			return x.s.operations.Over(c).Record(ctx, x.s.keys.index(), x.s.keys.record(x.s.process), e)
		})
		if err != nil {
			return false, err
		}
		there = there && (was || !first)
	}
	return there, nil
}

// prune discards claims that expired long ago without being released.
func (s *Store) prune() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.book.Prune(elapsed.Now())
}
