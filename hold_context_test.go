package redlatch_test

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/elect"
	"github.com/redlatch/redlatch/flight"
	"github.com/redlatch/redlatch/jobs"
	"github.com/redlatch/redlatch/once"
)

// A holder calls work under the lock "x", with the context that a public call provides.
type holder func(ctx context.Context, l *redlatch.Locker, work func(context.Context)) error

var reentrant = redlatch.Options{Reentrant: true}

type hourly struct{}

func (hourly) Next(after time.Time) time.Time { return after.Truncate(time.Hour).Add(time.Hour) }
func (hourly) Cron() (expr, zone string)      { return "0 * * * *", "UTC" }

type emptyCache struct{}

func (emptyCache) Get(context.Context, string) ([]byte, error)              { return nil, nil }
func (emptyCache) Set(context.Context, string, []byte, time.Duration) error { return nil }

// withBoth calls work with the function's context, and with that of its Held.
func withBoth(work func(context.Context)) func(context.Context, *redlatch.Held) error {
	return func(ctx context.Context, held *redlatch.Held) error {
		work(ctx)
		work(held.Context())
		return nil
	}
}

func asJob(work func(context.Context)) func(context.Context, *redlatch.Held) (string, error) {
	return func(ctx context.Context, held *redlatch.Held) (string, error) { return "", withBoth(work)(ctx, held) }
}

func asLoad(work func(context.Context)) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		work(ctx)
		return "", nil
	}
}

var reentrantHolders = map[string]holder{
	"Lock": func(ctx context.Context, l *redlatch.Locker, work func(context.Context)) error {
		held, err := l.Lock(ctx, "x", reentrant)
		if err != nil {
			return err
		}
		work(held.Context())
		return held.Unlock()
	},
	"TryLock and ContextWith": func(ctx context.Context, l *redlatch.Locker, work func(context.Context)) error {
		held, err := l.TryLock(ctx, "x", reentrant)
		if err != nil {
			return err
		}
		joined, cancel := held.ContextWith(context.Background())
		defer cancel()
		work(joined)
		return held.Unlock()
	},
	"Do": func(ctx context.Context, l *redlatch.Locker, work func(context.Context)) error {
		return l.Do(ctx, "x", reentrant, withBoth(work))
	},
	"LockAll": func(ctx context.Context, l *redlatch.Locker, work func(context.Context)) error {
		all, err := l.LockAll(ctx, []string{"x", "y"}, reentrant)
		if err != nil {
			return err
		}
		work(all.Context())
		for _, held := range all.Each() {
			work(held.Context())
		}
		return all.Unlock()
	},
	"Job.Do": func(ctx context.Context, l *redlatch.Locker, work func(context.Context)) error {
		return jobs.Job{Locker: l, Name: "x"}.Do(ctx, reentrant, withBoth(work))
	},
}

var otherHolders = map[string]holder{
	"once.Do": func(ctx context.Context, l *redlatch.Locker, work func(context.Context)) error {
		_, err := once.Do(ctx, l, "x", once.Every(time.Hour), once.Options{Wait: true}, asJob(work))
		return err
	},
	"Job.Once": func(ctx context.Context, l *redlatch.Locker, work func(context.Context)) error {
		_, err := jobs.Job{Locker: l, Name: "x"}.Once(ctx, once.Scheduled(hourly{}), once.Options{Wait: true}, asJob(work))
		return err
	},
	"elect.Run": func(ctx context.Context, l *redlatch.Locker, work func(context.Context)) error {
		return elect.Run(ctx, l, "x", elect.Options{}, withBoth(work))
	},
	"Group.Do": func(ctx context.Context, l *redlatch.Locker, work func(context.Context)) error {
		_, err := must(flight.New(l, flight.Options{})).Do(ctx, "x", time.Hour, asLoad(work))
		return err
	},
	"Cached.Do": func(ctx context.Context, l *redlatch.Locker, work func(context.Context)) error {
		_, err := flight.WithCache[string](must(flight.New(l, flight.Options{})), emptyCache{}).Do(ctx, "x", time.Hour, asLoad(work))
		return err
	},
}

type valueKey string

func TestHeldHasTheValuesOfItsCaller(t *testing.T) {
	holders := maps.Clone(reentrantHolders)
	maps.Copy(holders, otherHolders)
	for name, hold := range holders {
		enclosingLocks := []string{"another"}
		if reentrantHolders[name] != nil {
			enclosingLocks = append(enclosingLocks, "x")
		}
		for _, enclosing := range enclosingLocks {
			t.Run(name+" inside "+enclosing, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { checkValues(t, hold, enclosing) })
			})
		}
	}
}

func checkValues(t *testing.T, hold holder, enclosing string) {
	l, _, _ := pair(t)
	with := func(ctx context.Context, values map[valueKey]any) context.Context {
		for key, value := range values {
			ctx = context.WithValue(ctx, key, value) //nolint:fatcontext // one for each value
		}
		return ctx
	}
	outerValues := map[valueKey]any{"kept": "outer", "replaced": "outer", "removed": "outer"}
	outer := must(l.Lock(with(t.Context(), outerValues), enclosing, redlatch.Options{}))
	ctx := with(outer.Context(), map[valueKey]any{"added": "inner", "replaced": "inner", "removed": nil})

	called := false
	err := hold(ctx, l, func(ctx context.Context) {
		called = true
		for key, want := range map[valueKey]any{"kept": "outer", "added": "inner", "replaced": "inner", "removed": nil} {
			if got := ctx.Value(key); got != want {
				t.Errorf("the value %q is %v, want %v", key, got, want)
			}
		}
	})
	if err != nil || !called {
		t.Errorf("called = %t, error = %v", called, err)
	}
	if got := outer.Context().Value(valueKey("replaced")); got != "outer" {
		t.Errorf("the value of the enclosing hold became %v", got)
	}
}

func TestTwoLocksCanBeReenteredInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _, _ := pair(t)
		ctx := t.Context()
		for _, name := range []string{"x", "y", "x", "y"} {
			held, err := l.TryLock(ctx, name, reentrant)
			if err != nil {
				t.Fatal(err)
			}
			ctx = held.Context() //nolint:fatcontext // each hold encloses the next
		}
	})
}

func TestReenteredContextEndsWithTheHoldAndNotWithItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _, m := pair(t)
		outer := mustLock(t, l, "x", redlatch.Options{TTL: ttl})
		ctx, cancel := context.WithTimeout(outer.Context(), time.Second)
		inner := must(l.Lock(ctx, "x", reentrant))
		derived, stop := context.WithCancel(inner.Context())
		defer stop()

		cancel()
		if _, limited := derived.Deadline(); limited || derived.Err() != nil || context.Cause(inner.Context()) != nil {
			t.Fatal("the caller's context limits the hold")
		}
		m.set(func(m *faultyStore) { m.down = true })
		awaitLoss(t, inner)
		synctest.Wait()
		mustBe(t, context.Cause(derived), redlatch.ErrLost)
	})
}

func TestUnlockOfNilReturnsAnError(t *testing.T) {
	var held *redlatch.Held
	var all *redlatch.HeldAll
	for _, err := range []error{held.Unlock(), held.UnlockUnused(), all.Unlock()} {
		mustBe(t, err, redlatch.ErrInvalid)
	}
}
