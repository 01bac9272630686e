package main

import (
	"context"
	"errors"
	"iter"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// lazyStore stands in for a store whose server was unavailable when it was opened. It connects in
// the background and fails every call until then, so --retry-start and --on-unavailable apply as
// they do to any other outage.
type lazyStore struct {
	driver.Notices

	features driver.Features
	cancel   context.CancelFunc
	lastErr  atomic.Pointer[error] // from the latest attempt

	ready       chan struct{} // closed once the fields below are set
	store       *opened
	unsubscribe func()
	err         error
}

// openLater calls open until it succeeds or fails permanently. firstErr is the error from the
// caller's own attempt. open must return when its context is canceled.
func openLater(features driver.Features, firstErr error, open func(context.Context) (*opened, error)) *lazyStore {
	ctx, cancel := context.WithCancel(context.Background())
	l := &lazyStore{features: features, cancel: cancel, ready: make(chan struct{})}
	l.lastErr.Store(&firstErr)
	go func() {
		defer close(l.ready)
		if l.store, l.err = l.connect(ctx, open); l.err == nil {
			// Subscribe before the first call reaches the store, so that no notice is missed.
			l.unsubscribe = l.store.Notify(l.Tell)
		}
	}()
	return l
}

func (l *lazyStore) connect(ctx context.Context, open func(context.Context) (*opened, error)) (*opened, error) {
	for {
		store, err := open(ctx)
		if f, ok := errors.AsType[*failure](err); !ok || f.code != codeUnavailable {
			return store, err
		}
		l.lastErr.Store(&err)
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(time.Second):
		}
	}
}

func (l *lazyStore) opened() (driver.Store, error) {
	select {
	case <-l.ready:
	default:
		return nil, &driver.Fault{Kind: driver.Unavailable, Err: *l.lastErr.Load()}
	}
	var f *failure
	if errors.As(l.err, &f) && f.code == codeDenied {
		return nil, &driver.Fault{Kind: driver.Denied, Err: errors.New(f.msg)}
	}
	if l.err != nil {
		return nil, &driver.Fault{Kind: driver.Unavailable, Err: l.err}
	}
	return l.store.Store, nil
}

func (l *lazyStore) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	store, err := l.opened()
	if err != nil {
		return lease.Standing{}, err
	}
	return store.Join(ctx, name, c)
}

func (l *lazyStore) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	store, err := l.opened()
	if err != nil {
		out := make([]driver.Outcome, len(refs))
		for i := range out {
			out[i].Err = err
		}
		return out
	}
	return store.Renew(ctx, refs)
}

func (l *lazyStore) Leave(ctx context.Context, name, id string, ticket uint64, s lease.Seal) (lease.Standing, error) {
	store, err := l.opened()
	if err != nil {
		return lease.Standing{}, err
	}
	return store.Leave(ctx, name, id, ticket, s)
}

func (l *lazyStore) Wait(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	store, err := l.opened()
	if err != nil {
		return lease.Standing{}, err
	}
	return store.Wait(ctx, name, id, rev)
}

func (l *lazyStore) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	store, err := l.opened()
	if err != nil {
		return lease.Queue{}, err
	}
	return store.Inspect(ctx, name)
}

func (l *lazyStore) Names(ctx context.Context, prefix string) iter.Seq2[string, error] {
	store, err := l.opened()
	if err != nil {
		return func(yield func(string, error) bool) { yield("", err) }
	}
	return store.Names(ctx, prefix)
}

func (l *lazyStore) Node(ctx context.Context) (lease.Node, error) {
	store, err := l.opened()
	if err != nil {
		return lease.Node{}, err
	}
	return store.Node(ctx)
}

func (l *lazyStore) Features() driver.Features { return l.features }

func (l *lazyStore) Close() error {
	defer l.cancel() // the store may still need its client to close
	select {
	case <-l.ready:
	default:
		l.cancel()
		<-l.ready
	}
	if l.err == nil {
		l.unsubscribe()
		l.store.close()
	}
	return nil
}
