package engine

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// A database is a Backend on another host. As on a row, its writes take turns, and each one that has
// been sent is applied even if its caller gives up.
type database struct {
	*memory

	roundTrip, commit time.Duration
	perKilobyte       time.Duration // see process

	cores  chan struct{} // has a value for each record that is being processed
	row    chan struct{} // locked during a write
	down   atomic.Bool
	writes atomic.Int64

	requests atomic.Int64
}

func newDatabase() *database {
	return &database{
		memory: newMemory(0), roundTrip: time.Millisecond, commit: 2 * time.Millisecond,
		cores: make(chan struct{}, 2), row: make(chan struct{}, 1),
	}
}

// process spends the processor time that it takes to transfer or store rec.
func (d *database) process(rec Record) {
	d.cores <- struct{}{}
	defer func() { <-d.cores }()
	time.Sleep(d.perKilobyte * time.Duration(len(rec.Data)) / 1000)
}

func (d *database) statement(ctx context.Context, run func(context.Context)) error {
	if d.down.Load() {
		return &driver.Fault{Err: errors.New("connection refused")}
	}
	d.requests.Add(1)
	time.Sleep(d.roundTrip / 2)
	run(context.WithoutCancel(ctx))
	time.Sleep(d.roundTrip / 2)
	return ctx.Err()
}

func (d *database) Load(ctx context.Context, name string) (rec Record, err error) {
	err = d.statement(ctx, func(ctx context.Context) {
		rec, _ = d.memory.Load(ctx, name)
		d.process(rec)
	})
	return rec, err
}

func (d *database) Swap(ctx context.Context, old, next Record) (swapped bool, err error) {
	err = d.statement(ctx, func(ctx context.Context) {
		d.process(next)
		d.row <- struct{}{}
		defer func() { <-d.row }()
		if current := d.current(next.Name); current.Version == old.Version {
			swapped = d.write(ctx, current, next)
		}
	})
	return swapped, err
}

func (d *database) current(name string) Record {
	d.mu.Lock()
	defer d.mu.Unlock()
	rec := d.records[name]
	rec.Now = d.now()
	return rec
}

// write requires the row's lock.
func (d *database) write(ctx context.Context, old, next Record) bool {
	d.process(next)
	time.Sleep(d.commit)
	d.writes.Add(1)
	swapped, _ := d.memory.Swap(ctx, old, next)
	return swapped
}

// A reservingDatabase is a database that is also a Reserver, as MySQL is.
type reservingDatabase struct{ *database }

func (d reservingDatabase) Reserve(ctx context.Context, name string, version int64) error {
	return d.statement(ctx, func(ctx context.Context) {
		d.row <- struct{}{}
		defer func() { <-d.row }()
		if current := d.current(name); current.Version != 0 && current.Version < version {
			reserved := current
			reserved.Version = version
			d.write(ctx, current, reserved)
		}
	})
}

// A notifyingStore is a store on another host whose writes never conflict, and which notifies a waiter
// of its grant. It is the best case of PostgreSQL, etcd and ZooKeeper.
type notifyingStore struct {
	driver.Store

	callTime time.Duration
	requests *atomic.Int64
}

func (s notifyingStore) Close() error { return nil } // all processes share s.Store

func (s notifyingStore) Features() driver.Features {
	f := s.Store.Features()
	f.ProcessOnly = false
	return f
}

// call applies f even if the caller gives up.
func (s notifyingStore) call(ctx context.Context, f func(context.Context) (lease.Standing, error)) (lease.Standing, error) {
	s.requests.Add(1)
	response := make(chan driver.Outcome, 1)
	go func() {
		time.Sleep(s.callTime / 2)
		st, err := f(context.WithoutCancel(ctx))
		time.Sleep(s.callTime / 2)
		response <- driver.Outcome{Standing: st, Err: err}
	}()
	select {
	case out := <-response:
		return out.Standing, out.Err
	case <-ctx.Done():
		return lease.Standing{}, &driver.Fault{Err: ctx.Err()}
	}
}

func (s notifyingStore) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	return s.call(ctx, func(ctx context.Context) (lease.Standing, error) { return s.Store.Join(ctx, name, c) })
}

func (s notifyingStore) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	return s.call(ctx, func(ctx context.Context) (lease.Standing, error) { return s.Store.Leave(ctx, name, id, ticket, seal) })
}

func (s notifyingStore) Wait(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	if readsOnce := rev == 0; readsOnce {
		return s.call(ctx, func(ctx context.Context) (lease.Standing, error) { return s.Store.Wait(ctx, name, id, rev) })
	}
	st, err := s.Store.Wait(ctx, name, id, rev)
	for err == nil && st.State == lease.Waiting {
		st, err = s.Store.Wait(ctx, name, id, st.Rev)
	}
	if !elapsed.Pause(ctx, s.callTime/2) {
		return lease.Standing{}, &driver.Fault{Err: ctx.Err()}
	}
	return st, err
}
