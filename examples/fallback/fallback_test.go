//go:build unix

package fallback

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/hookstore"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	_ "github.com/redlatch/redlatch/redisstore/redisurl"
	"github.com/redlatch/redlatch/stores"
)

// The TTL and the retries outlast every test.
var (
	patient = redlatch.Options{TTL: time.Hour, RetryFor: time.Hour}
	tryOnce = redlatch.Options{TTL: time.Hour, MaxAttempts: 1}
)

func openStore(t *testing.T, url string) driver.Store {
	t.Helper()
	store, err := stores.Open(t.Context(), url, stores.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	return store
}

func newLocker(t *testing.T, store driver.Store, observer redlatch.Observer) *redlatch.Locker {
	t.Helper()
	locks, err := redlatch.New(store, redlatch.Config{Observer: observer})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = locks.Close(t.Context()) }) // the context has ended, so Close does not wait for a store that is down
	return locks
}

func open(t *testing.T, url string) *redlatch.Locker {
	t.Helper()
	return newLocker(t, openStore(t, url), redlatch.Observer{})
}

func mustNotRun(t *testing.T) func(context.Context) error {
	t.Helper()
	return func(context.Context) error {
		t.Error("the work ran")
		return nil
	}
}

func wantHeld(t *testing.T, locks *redlatch.Locker) {
	t.Helper()
	if _, err := locks.TryLock(t.Context(), "x", redlatch.Options{}); !errors.Is(err, redlatch.ErrHeld) {
		t.Errorf("TryLock = %v, want ErrHeld", err)
	}
}

func TestOutageExcludesThisHost(t *testing.T) {
	server := servertest.Redis(t, servertest.RedisConfig{})
	server.Kill()
	files := "file:" + t.TempDir()
	first := Locker{Local: open(t, files), Shared: open(t, server.URL())}
	second := Locker{Local: open(t, files), Shared: open(t, server.URL())}
	ran := false
	err := first.Do(t.Context(), "x", redlatch.Options{TTL: time.Hour}, func(ctx context.Context) error {
		ran = true
		return second.Do(ctx, "x", tryOnce, mustNotRun(t))
	})
	if !ran || !errors.Is(err, redlatch.ErrHeld) {
		t.Errorf("the first process ran: %t; the second got %v, want ErrHeld", ran, err)
	}
}

func TestRestartIsOutlasted(t *testing.T) {
	server := servertest.Redis(t, servertest.RedisConfig{})
	server.Kill()
	var failures atomic.Int64
	shared := hookstore.New(openStore(t, server.URL()), func(_ context.Context, c hookstore.Call) error {
		err := c.Send()
		if err != nil {
			failures.Add(1)
		}
		return err
	})
	locks := Locker{Local: open(t, "file:"+t.TempDir()), Shared: newLocker(t, shared, redlatch.Observer{})}
	otherHost := open(t, server.URL())
	result := make(chan error, 1)
	go func() {
		result <- locks.Do(t.Context(), "x", patient, func(context.Context) error {
			wantHeld(t, otherHost)
			return nil
		})
	}()
	servertest.Eventually(t, servertest.Patience, "a call to fail", func() bool { return failures.Load() > 0 })
	server.Restart()
	if err := <-result; err != nil {
		t.Error(err)
	}
}

func TestWaiterDoesNotRunBesideAKnownHolder(t *testing.T) {
	server := servertest.Redis(t, servertest.RedisConfig{})
	if _, err := open(t, server.URL()).Lock(t.Context(), "x", patient); err != nil {
		t.Fatal(err)
	}
	killOnWait := redlatch.Observer{Waiting: func(redlatch.Event) { server.Kill() }}
	locks := Locker{Local: open(t, "file:"+t.TempDir()), Shared: newLocker(t, openStore(t, server.URL()), killOnWait)}
	err := locks.Do(t.Context(), "x", redlatch.Options{MaxWait: 2 * time.Second}, mustNotRun(t))
	if err == nil {
		t.Error("Do succeeded")
	}
}

func TestRejectionIsNotAnOutage(t *testing.T) {
	for url, want := range map[string]error{
		"redis://:wrong@" + servertest.Redis(t, servertest.RedisConfig{Password: "right"}).Addr(): redlatch.ErrDenied,
		"redis://" + servertest.Redis(t, servertest.RedisConfig{TLS: true}).Addr():                redlatch.ErrUnavailable,
	} {
		locks := Locker{Local: open(t, "file:"+t.TempDir()), Shared: open(t, url)}
		if err := locks.Do(t.Context(), "x", tryOnce, mustNotRun(t)); !errors.Is(err, want) {
			t.Errorf("Do = %v, want %v", err, want)
		}
	}
}

func TestOutageInsideTheWorkDoesNotRepeatIt(t *testing.T) {
	down := servertest.Redis(t, servertest.RedisConfig{})
	down.Kill()
	other := open(t, down.URL())
	locks := Locker{Local: open(t, "file:"+t.TempDir()), Shared: open(t, "mem:")}
	runs := 0
	err := locks.Do(t.Context(), "x", patient, func(ctx context.Context) error {
		runs++
		_, err := other.TryLock(ctx, "y", redlatch.Options{})
		return err
	})
	if runs != 1 || !errors.Is(err, redlatch.ErrUnavailable) {
		t.Errorf("Do = %v after %d runs, want ErrUnavailable after one", err, runs)
	}
}

func TestRefusedCallLeavesNoLocalSeal(t *testing.T) {
	locks := Locker{Local: open(t, "file:"+t.TempDir()), Shared: open(t, "mem:")}
	if _, err := locks.Shared.Lock(t.Context(), "x", patient); err != nil {
		t.Fatal(err)
	}
	o := tryOnce
	o.HoldAtLeast = time.Hour
	if err := locks.Do(t.Context(), "x", o, mustNotRun(t)); !errors.Is(err, redlatch.ErrHeld) {
		t.Errorf("Do = %v, want ErrHeld", err)
	}
	if _, err := locks.Local.TryLock(t.Context(), "x", redlatch.Options{}); err != nil {
		t.Errorf("the local lock is not free: %v", err)
	}
}

func TestMaxHoldIsRejected(t *testing.T) {
	locks := Locker{Local: open(t, "file:"+t.TempDir()), Shared: open(t, "mem:")}
	err := locks.Do(t.Context(), "x", redlatch.Options{MaxHold: time.Hour}, mustNotRun(t))
	if !errors.Is(err, redlatch.ErrInvalid) {
		t.Errorf("Do = %v, want ErrInvalid", err)
	}
}

func TestHoldAtLeastOutlastsAnOutage(t *testing.T) {
	server := servertest.Redis(t, servertest.RedisConfig{})
	server.Kill()
	locks := Locker{Local: open(t, "file:"+t.TempDir()), Shared: open(t, server.URL())}
	o := tryOnce
	o.HoldAtLeast = time.Hour
	if err := locks.Do(t.Context(), "x", o, func(context.Context) error { return nil }); err != nil {
		t.Fatal(err)
	}
	if err := locks.Do(t.Context(), "x", o, mustNotRun(t)); !errors.Is(err, redlatch.ErrSealed) {
		t.Errorf("during the outage, Do = %v, want ErrSealed", err)
	}
	locks.Shared = open(t, "mem:")
	if err := locks.Do(t.Context(), "x", o, mustNotRun(t)); !errors.Is(err, redlatch.ErrSealed) {
		t.Errorf("with a working store, Do = %v, want ErrSealed", err)
	}
}
