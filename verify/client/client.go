// Package client provides the Redis lock client that the checks in verify share. It uses the
// go-redis defaults, as a typical program would.
package client

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore"
)

// Client is a Locker with its own store and connection pool.
type Client struct {
	Redis *redis.Client
	Store *redisstore.Store
	Locks *redlatch.Locker
}

// New returns a client without connecting. If wrap is not nil, it wraps the store, for example to
// inject a bug.
func New(addr, name string, wrap func(driver.Store) driver.Store) (*Client, error) {
	return open(&redis.Options{Addr: addr}, name, wrap)
}

// NewUnhurried returns a client with long timeouts and no go-redis retries. See [Unhurried].
func NewUnhurried(addr, name string) (*Client, error) {
	return open(Patient(&redis.Options{Addr: addr, MaxRetries: -1}), name, Unhurried)
}

func open(o *redis.Options, name string, wrap func(driver.Store) driver.Store) (*Client, error) {
	c := &Client{Redis: redis.NewClient(o)}
	var err error
	if c.Store, err = redisstore.New(c.Redis, redisstore.Options{}); err != nil {
		return nil, err
	}
	var store driver.Store = c.Store
	if wrap != nil {
		store = wrap(store)
	}
	c.Locks, err = redlatch.New(store, redlatch.Config{Owner: redlatch.Owner{Name: name}})
	return c, err
}

// Close closes the client. Locks that it cannot release within a second are left to expire.
func (c *Client) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = c.Locks.Close(ctx) // the checks report unreleased locks
	_ = c.Store.Close()
	_ = c.Redis.Close()
}

// Lock acquires a lock, retrying on ErrUnavailable so that a busy machine does not fail the test.
func Lock(ctx context.Context, l *redlatch.Locker, name string, o redlatch.Options) (*redlatch.Held, error) {
	for {
		held, err := l.Lock(ctx, name, o)
		if !errors.Is(err, redlatch.ErrUnavailable) || ctx.Err() != nil {
			return held, err
		}
	}
}

// Unlock releases a lock, retrying on ErrUnavailable.
func Unlock(held interface{ Unlock() error }) error {
	err := held.Unlock()
	for began := time.Now(); errors.Is(err, redlatch.ErrUnavailable) && time.Since(began) < servertest.Patience; {
		err = held.Unlock()
	}
	return err
}

// Renew renews a lock, retrying on ErrUnavailable.
func Renew(ctx context.Context, held *redlatch.Held, ttl time.Duration) error {
	err := held.Renew(ctx, ttl)
	for began := time.Now(); errors.Is(err, redlatch.ErrUnavailable) && time.Since(began) < servertest.Patience; {
		err = held.Renew(ctx, ttl)
	}
	return err
}

// Outslept reports whether a lock with a long TTL was lost to a machine stall. After a handoff, a
// lock must be renewed within five seconds. Use Options.Confirm to avoid that limit.
func Outslept(err error) bool {
	lost, ok := errors.AsType[*redlatch.LostError](err)
	return ok && (lost.Loss.Why == lease.Expired || lost.Loss.Why == lease.Unreachable) && lost.Loss.After > 2*time.Second
}

// Silence disables go-redis logging in this process, where connection failures are expected.
func Silence() { redis.SetLogger(silence{}) }

type silence struct{}

func (silence) Printf(context.Context, string, ...any) {}

// Pause sleeps for d. If ctx ends first, it returns the cause.
func Pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
