package jobs_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/elect"
	"github.com/redlatch/redlatch/flight"
	"github.com/redlatch/redlatch/internal/testing/hookstore"
	"github.com/redlatch/redlatch/jobs"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/once"
	"github.com/redlatch/redlatch/quorum"
)

// These tests cover the names that the recipes derive from a user's name.

var (
	dayWindow    = once.Every(24 * time.Hour)
	errJobFailed = errors.New("the job failed")
)

func succeedingJob(context.Context, *redlatch.Held) (string, error) { return "result", nil }
func failingJob(context.Context, *redlatch.Held) (string, error)    { return "", errJobFailed }
func loadText(context.Context) (string, error)                      { return "text", nil }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func errorOf[T any](_ T, err error) error { return err }

func newLocker(t *testing.T, store driver.Store) *redlatch.Locker {
	l := must(redlatch.New(store, redlatch.Config{}))
	t.Cleanup(func() { wantErr(t, l.Close(context.Background()), nil) })
	return l
}

// permanentCache is a flight.Cache for one goroutine, whose values never expire.
type permanentCache map[string][]byte

func (c permanentCache) Get(_ context.Context, key string) ([]byte, error) { return c[key], nil }

func (c permanentCache) Set(_ context.Context, key string, value []byte, _ time.Duration) error {
	c[key] = value
	return nil
}

// useEveryRecipe uses and clears the name "x" in every way. It ignores errors, because another job's
// record may block a recipe.
func useEveryRecipe(ctx context.Context, l *redlatch.Locker) {
	job := jobs.Job{Locker: l, Name: "x"}
	for _, w := range []once.Window{dayWindow, once.Slot("period", time.Hour)} {
		_, _ = job.Once(ctx, w, once.Options{Attempts: 3}, failingJob)
		_, _ = job.Once(ctx, w, once.Options{Attempts: 3}, succeedingJob)
		_, _ = once.Reset(ctx, l, "x", w, time.Now())
	}
	group := must(flight.New(l, flight.Options{}))
	_, _ = group.Do(ctx, "x", time.Hour, loadText)
	_ = group.Forget(ctx, "x", time.Hour)

	cached := flight.WithCache[string](group, permanentCache{})
	for range 2 { // the second load dismisses the announcement of the first
		_, _ = cached.Do(ctx, "x", time.Hour, loadText)
		_ = cached.Forget(ctx, "x")
	}
	campaign, resign := context.WithCancel(ctx)
	defer resign()
	_ = elect.Run(campaign, l, "x", elect.Options{}, func(context.Context, *redlatch.Held) error {
		resign()
		return nil
	})
}

// derivedNames returns the names that useEveryRecipe derives. It omits the reserved ones, and that of
// the period, whose record is the same as that of a job with its name.
func derivedNames() []string {
	digest := sha256.Sum256([]byte("x\xff"))
	companion := fmt.Sprintf("x/#args=%x", digest[:20])
	names := []string{"x@fill", companion, companion + "#failed"}
	for _, lock := range []string{"x", "x@period"} {
		names = append(names, lock+"#failed")
		for i := range once.MaxAttempts {
			names = append(names, fmt.Sprint(lock, "#", i+1))
		}
	}
	return names
}

func onServerAndQuorum(t *testing.T, test func(*testing.T, *redlatch.Locker)) {
	for kind, open := range map[string]func() driver.Store{
		"server": func() driver.Store { return new(memstore.Store) },
		"quorum": func() driver.Store {
			var members []quorum.Member
			for _, name := range []string{"a", "b", "c"} {
				members = append(members, quorum.Member{Name: name, Store: new(memstore.Store)})
			}
			for _, m := range members {
				must(m.Store.Node(context.Background())) // starts the server's uptime
			}
			time.Sleep(time.Hour) // a new server may not vote
			return must(quorum.New(members, quorum.Options{}))
		},
	} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := open()
				t.Cleanup(func() { store.Close() })
				test(t, newLocker(t, store))
			})
		})
	}
}

// A new derived name also belongs in the manual.
func TestEveryDerivedNameIsKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var used sync.Map
		store := hookstore.New(new(memstore.Store), func(_ context.Context, c hookstore.Call) error {
			used.Store(c.Name, nil)
			return c.Send()
		})
		useEveryRecipe(t.Context(), newLocker(t, store))
		for _, name := range slices.Concat(derivedNames(), []string{"x", "x@period"}) {
			if _, ok := used.LoadAndDelete(name); !ok {
				t.Errorf("no recipe used %q", name)
			}
		}
		for name := range used.Range {
			if !strings.HasPrefix(name.(string), "~redlatch/") {
				t.Errorf("a recipe used the unknown name %q", name)
			}
		}
	})
}

func TestRecipesKeepTheRecordsOfJobsWithDerivedNames(t *testing.T) {
	for outcome, job := range map[string]func(context.Context, *redlatch.Held) (string, error){"succeeded": succeedingJob, "failed": failingJob} {
		t.Run(outcome, func(t *testing.T) {
			onServerAndQuorum(t, func(t *testing.T, l *redlatch.Locker) {
				ctx, o := t.Context(), once.Options{KeepFailed: true}
				for _, name := range derivedNames() {
					if _, err := once.Do(ctx, l, name, dayWindow, o, job); err != nil && !errors.Is(err, errJobFailed) {
						t.Fatal(err)
					}
				}
				if s, err := once.Look(ctx, l, "x", dayWindow, time.Now()); err != nil || s.Failure != nil {
					t.Errorf("Look found the failure %+v, error %v; want neither", s.Failure, err)
				}
				if cleared, err := once.Reset(ctx, l, "x", dayWindow, time.Now()); cleared || err != nil {
					t.Errorf("Reset of an unused name = %t, %v", cleared, err)
				}
				useEveryRecipe(ctx, l)
				for _, name := range derivedNames() {
					if _, err := once.Do(ctx, l, name, dayWindow, o, job); !errors.Is(err, once.ErrDone) {
						t.Errorf("the second run of %q returned %v, want ErrDone", name, err)
					}
				}
			})
		})
	}
}

func TestOnlyItsJobsResetClearsAnAttempt(t *testing.T) {
	onServerAndQuorum(t, func(t *testing.T, l *redlatch.Locker) {
		ctx, group := t.Context(), must(flight.New(l, flight.Options{}))
		run := func() error { return errorOf(once.Do(ctx, l, "x", dayWindow, once.Options{Attempts: 1}, failingJob)) }
		reset := func(name string) error { return errorOf(once.Reset(ctx, l, name, dayWindow, time.Now())) }
		wantErr(t, run(), errJobFailed)
		if err := errors.Join(reset("x#1"), group.Forget(ctx, "x#1", time.Hour), group.Forget(ctx, "x", time.Hour)); err != nil {
			t.Fatal(err)
		}
		wantErr(t, run(), once.ErrSpent)
		if err := reset("x"); err != nil {
			t.Fatal(err)
		}
		wantErr(t, run(), errJobFailed)
	})
}

// Every release has written an attempt in this form.
func TestResetClearsTheAttemptOfAnEarlierRelease(t *testing.T) {
	onServerAndQuorum(t, func(t *testing.T, l *redlatch.Locker) {
		if err := must(l.Lock(t.Context(), "x#20", redlatch.Options{})).Seal(time.Hour, `{"by":"app@web-1","begun":1796000000000}`); err != nil {
			t.Fatal(err)
		}
		for _, want := range []bool{true, false} {
			synctest.Wait() // a quorum's last server can lag behind the previous call
			if cleared, err := once.Reset(t.Context(), l, "x", dayWindow, time.Now()); cleared != want || err != nil {
				t.Errorf("Reset = %t, %v; want %t", cleared, err, want)
			}
		}
	})
}
