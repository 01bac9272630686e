package main

import (
	"context"
	"errors"
	"time"

	"github.com/redlatch/redlatch"
)

// queryTimeout bounds a short exchange with the store.
const queryTimeout = 10 * time.Second

// storeFunc uses a Locker. store is the redacted URL, for messages.
type storeFunc func(ctx context.Context, locks *redlatch.Locker, store string) error

// ask is like withLocker with the default configuration and an overall timeout.
func (a *app) ask(timeout time.Duration, f storeFunc) error {
	return a.askAs(redlatch.Config{}, timeout, f)
}

func (a *app) askAs(cfg redlatch.Config, timeout time.Duration, f storeFunc) error {
	return a.withLocker(cfg, func(ctx context.Context, locks *redlatch.Locker, store string) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		err := f(ctx, locks, store)
		if ctx.Err() != nil && errors.Is(err, context.DeadlineExceeded) {
			return noResponse(timeout)
		}
		return err
	})
}

// withLocker opens the store, calls f and adds the store's name to any error. The context has no
// deadline; the Locker and package inventory apply their own timeouts.
func (a *app) withLocker(cfg redlatch.Config, f storeFunc) error {
	store, err := a.open()
	if err != nil {
		return err
	}
	defer store.close()
	locks, err := store.locker(cfg)
	if err != nil {
		return err
	}
	return a.named(f(context.Background(), locks, store.name), store.name)
}
