package app

import (
	"context"
	"errors"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
)

// QueryTimeout bounds a short exchange with the store.
const QueryTimeout = 10 * time.Second

// LockerFunc uses a Locker. store is the redacted URL, for messages.
type LockerFunc func(ctx context.Context, locks *redlatch.Locker, store string) error

// Query is like WithLocker with the default configuration and an overall timeout.
func (a *App) Query(timeout time.Duration, f LockerFunc) error {
	return a.QueryWith(redlatch.Config{}, timeout, f)
}

// QueryWith is like Query with a custom configuration.
func (a *App) QueryWith(cfg redlatch.Config, timeout time.Duration, f LockerFunc) error {
	return a.WithLocker(cfg, func(ctx context.Context, locks *redlatch.Locker, store string) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		err := f(ctx, locks, store)
		if ctx.Err() != nil && errors.Is(err, context.DeadlineExceeded) {
			return diagnose.NoResponse(timeout)
		}
		return err
	})
}

// WithLocker opens the store, calls f and adds the store's name to any error. The context has no
// deadline; the Locker and package inventory apply their own timeouts.
func (a *App) WithLocker(cfg redlatch.Config, f LockerFunc) error {
	return a.withStore(cfg, func(locks *redlatch.Locker, store *Store) error { return f(context.Background(), locks, store.Name) })
}

func (a *App) withStore(cfg redlatch.Config, f func(*redlatch.Locker, *Store) error) error {
	store, err := a.Open()
	if err != nil {
		return err
	}
	defer store.Shutdown()
	locks, err := store.Locker(cfg)
	if err != nil {
		return err
	}
	return a.StoreError(f(locks, store), store.Name)
}

// ForName returns f for a command about one lock or job. It first calls RejectPattern.
func (a *App) ForName(name string, f LockerFunc) LockerFunc {
	return func(ctx context.Context, locks *redlatch.Locker, store string) error {
		if err := a.RejectPattern(ctx, locks, name); err != nil {
			return err
		}
		return f(ctx, locks, store)
	}
}

// WithDetachedLocker is like WithLocker, for locks that outlive this process.
func (a *App) WithDetachedLocker(cfg redlatch.Config, f func(locks *redlatch.Locker, store *Store) error) error {
	a.Detached, cfg.KeepOnClose = true, true
	return a.withStore(cfg, func(locks *redlatch.Locker, store *Store) error {
		defer CloseBriefly(locks)
		return f(locks, store)
	})
}

// CloseBriefly closes locks before the process exits. It allows half a second for the last join of a
// short wait, and a second for the withdrawal.
func CloseBriefly(locks *redlatch.Locker) {
	ctx, cancel := context.WithTimeout(context.Background(), 1500*time.Millisecond)
	defer cancel()
	_ = locks.Close(ctx) // remaining claims expire
}

// StoreError adds the store's name and a specific hint to an unavailable or denied error.
func (a *App) StoreError(err error, store string) error {
	if err == nil {
		return nil
	}
	f := diagnose.Explain(err)
	if f.Code == exit.Unavailable || f.Code == exit.Denied {
		f.Message = store + ": " + f.Message
		diagnose.RefineHint(f, a.StoreURL)
	}
	mayNameJobsUser := a.usesReadersLogin && a.StoreFlag != "" && a.StoreURL.User != "" && !hasPassword(a.StoreURL)
	hintsAtLogin := f.Hint == diagnose.HintLogin || f.Hint == diagnose.HintLoneUser
	if mayNameJobsUser && hintsAtLogin {
		f.Hint += "; if a job suggested this command, replace its user in --store with your own login"
	}
	return f
}
