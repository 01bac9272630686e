package once_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/once"
)

// The limit holds for any number of hosts, whether their runs fail or crash.
func TestAttemptLimitIsEnforced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store memstore.Store
		var runs atomic.Int32
		var work sync.WaitGroup
		o := once.Options{Lock: redlatch.Options{TTL: 10 * time.Second}, Wait: true, Attempts: 3}
		w, broken := once.Per(once.Day, nil), errors.New("no paper")
		for i := range 8 {
			h := host(t, &store, fmt.Sprint("h", i))
			work.Go(func() {
				_, err := once.Do(t.Context(), h, "x", w, o, func(ctx context.Context, held *redlatch.Held) (string, error) {
					if runs.Add(1) == 2 {
						held.Abandon() // simulates a crash
					}
					time.Sleep(time.Second)
					return "", broken
				})
				if spent, ok := errors.AsType[*once.SpentError](err); ok {
					if len(spent.Attempts) != 3 || !errors.Is(err, once.ErrSpent) {
						t.Errorf("wrong attempts in %v", spent)
					}
				} else {
					must(t, err, broken)
				}
			})
		}
		work.Wait()
		if n := runs.Load(); n != 3 {
			t.Errorf("%d runs started, want 3", n)
		}
		h := host(t, &store, "other")
		tried, err := once.Attempts(t.Context(), h, "x", w, time.Now())
		if err != nil || len(tried) != 3 || tried[0].By == "" || time.Since(tried[0].At) > time.Minute {
			t.Errorf("the attempts are %v, %v", tried, err)
		}
		if was, err := once.Reset(t.Context(), h, "x", w, time.Now()); !was || err != nil {
			t.Errorf("reset: %v, %v", was, err)
		}
		_, err = once.Do(t.Context(), h, "x", w, o, value("v"))
		must(t, err, nil)
	})
}

// In a rolling window, each attempt expires relative to its own start.
func TestAttemptsInARollingWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store memstore.Store
		a := host(t, &store, "a")
		o, broken := once.Options{Attempts: 2}, errors.New("no paper")
		try := func() error {
			_, err := once.Do(t.Context(), a, "x", once.Every(time.Hour), o, failing(broken))
			return err
		}
		must(t, try(), broken)
		time.Sleep(40 * time.Minute)
		must(t, try(), broken)
		must(t, try(), once.ErrSpent)
		time.Sleep(21 * time.Minute) // the first one is an hour old
		must(t, try(), broken)
		must(t, try(), once.ErrSpent)
		time.Sleep(time.Hour + time.Second)
		_, err := once.Do(t.Context(), a, "x", once.Every(time.Hour), o, value("v"))
		must(t, err, nil)
		time.Sleep(time.Hour + time.Second) // a successful attempt does not count against the next window
		_, err = once.Do(t.Context(), a, "x", once.Every(time.Hour), once.Options{Attempts: 1}, value("v"))
		must(t, err, nil)
		o.Attempts = once.MaxAttempts + 1
		if err := try(); err == nil || errors.Is(err, broken) {
			t.Errorf("%d attempts: %v", o.Attempts, err)
		}
	})
}

// A run that lost its lock while it was being counted still uses up an attempt.
func TestAttemptOfALostRunCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var store memstore.Store
		slow, next := host(t, &store, "slow"), host(t, &store, "next")
		w := once.Every(time.Hour)
		place, err := slow.TryLock(t.Context(), "x#1", redlatch.Options{}) // the step before it is counted
		if err != nil {
			t.Fatal(err)
		}
		_, err = once.Do(t.Context(), next, "x", w, once.Options{Attempts: 1}, value("v"))
		must(t, err, once.ErrSpent)
		_, err = once.Do(t.Context(), next, "x", w, once.Options{Attempts: 2}, value("v"))
		must(t, err, nil)
		must(t, place.Unlock(), nil)
	})
}

// shortLeaseStore refuses a TTL above longest, as Redlock and ZooKeeper do.
type shortLeaseStore struct {
	driver.Store
	longest time.Duration
}

func (s shortLeaseStore) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	if c.TTL > s.longest {
		return lease.Standing{}, &driver.Fault{Kind: driver.Refused, Err: fmt.Errorf("TTL %v is too long", c.TTL)}
	}
	return s.Store.Join(ctx, name, c)
}

func TestAttemptsAreCountedIfStoreRefusesDefaultTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = 10 * time.Second
		h := host(t, shortLeaseStore{Store: new(memstore.Store), longest: ttl}, "h")
		o := once.Options{Lock: redlatch.Options{TTL: ttl}, Attempts: 2}
		broken := errors.New("no paper")
		for _, want := range []error{broken, broken, once.ErrSpent} {
			_, err := once.Do(t.Context(), h, "x", once.Per(once.Day, nil), o, func(context.Context, *redlatch.Held) (string, error) {
				return "", broken
			})
			must(t, err, want)
		}
	})
}
