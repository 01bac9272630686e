//go:build unix && proof

package bursts

import (
	"context"
	"errors"
	"fmt"
	"path"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/flight"
	"github.com/redlatch/redlatch/jobs"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/once"
	"github.com/redlatch/redlatch/stores"
)

// A goClient makes its calls in the test's process.
type goClient struct {
	ctx       context.Context
	locks     *redlatch.Locker
	cache     *flight.Group
	bystander *redlatch.Held
	warnings  warningLog
	hasLoaded atomic.Bool // the entry of opOneEntry
}

var errLoadFailed = errors.New("the first load has failed")

func openStore(t *testing.T, url string) driver.Store {
	store, err := stores.Open(t.Context(), url, stores.Options{})
	must(t, err)
	t.Cleanup(func() { store.Close() })
	return store
}

func openGoClient(t *testing.T, url, namespace string) client {
	return newGoClient(t, openStore(t, url), namespace)
}

func newGoClient(t *testing.T, store driver.Store, namespace string) *goClient {
	locks, err := redlatch.New(store, redlatch.Config{Prefix: namespace + "/"})
	must(t, err)
	c := &goClient{ctx: t.Context(), locks: locks}
	t.Cleanup(func() { c.close() })
	c.cache, err = flight.New(locks, flight.Options{Warn: c.warn})
	must(t, err)
	return c
}

func (c *goClient) warn(err error) { c.warnings.add(err.Error()) }

func (c *goClient) call(op operation, name string, work time.Duration, worked func()) reply {
	return replyOf(c.perform(op, name, func() {
		time.Sleep(work)
		worked()
	}))
}

func (c *goClient) perform(op operation, name string, work func()) (err error) {
	locked := func(context.Context, *redlatch.Held) error { work(); return nil }
	load := func(context.Context) (string, error) { work(); return "value", nil }
	run := func(ctx context.Context, _ *redlatch.Held) (string, error) { return load(ctx) }
	job := jobs.Job{Locker: c.locks, Name: name, Warn: c.warn}
	switch op {
	case opLock:
		err = c.locks.Do(c.ctx, name, redlatch.Options{MaxWait: lockWait}, locked)
	case opTryLock:
		err = c.try(name, redlatch.Options{}, work)
	case opOnce:
		_, err = once.Do(c.ctx, c.locks, name, once.Every(window), once.Options{}, run)
	case opMark:
		var first bool
		if first, err = once.Mark(c.ctx, c.locks, name, once.Every(window)); first {
			work()
		}
	case opHoldAtLeast:
		err = c.try(name, redlatch.Options{HoldAtLeast: window}, work)
	case opFill:
		_, err = c.cache.Do(c.ctx, name, window, load)
	case opSlots:
		err = c.locks.Do(c.ctx, semaphoreName, redlatch.Options{Slots: semaphoreSize, MaxWait: lockWait}, locked)
	case opHistory:
		err = job.Do(c.ctx, redlatch.Options{MaxWait: lockWait}, locked)
	case opScheduled:
		_, err = job.Once(c.ctx, once.Slot(slotName, window), once.Options{}, run)
	case opBriefWait:
		err = c.locks.Do(c.ctx, name, redlatch.Options{MaxWait: briefWait}, locked)
	case opOneReadLock:
		err = c.locks.Do(c.ctx, crowdName, redlatch.Options{Shared: true, MaxWait: lockWait}, locked)
	case opOneLock:
		err = c.locks.Do(c.ctx, crowdName, redlatch.Options{MaxWait: lockWait}, locked)
	case opOneShortWait:
		err = c.locks.Do(c.ctx, crowdName, redlatch.Options{MaxWait: shortWait}, locked)
	case opOneShortRead:
		err = c.locks.Do(c.ctx, crowdName, redlatch.Options{Shared: true, MaxWait: shortWait}, locked)
	case opOneRetry:
		err = c.locks.Do(c.ctx, crowdName, redlatch.Options{MaxAttempts: 2}, locked)
	case opOneTryLock:
		err = c.try(crowdName, redlatch.Options{}, work)
	case opOneJob:
		job.Name = crowdName
		_, err = job.Once(c.ctx, once.Slot(path.Base(name), window), once.Options{}, run)
	case opOneEntry:
		err = c.fillAfterFailure(load)
	default:
		err = fmt.Errorf("the Go client has no operation %q", op)
	}
	return err
}

// fillAfterFailure implements opOneEntry. Unlike in Python, the callers that wait for a load in the
// same process receive its error, so they call again.
func (c *goClient) fillAfterFailure(load func(context.Context) (string, error)) error {
	ownLoadFailed := false
	failOnce := func(ctx context.Context) (string, error) {
		if c.hasLoaded.Swap(true) {
			return load(ctx)
		}
		time.Sleep(failingLoadTime)
		ownLoadFailed = true
		return "", errLoadFailed
	}
	_, err := c.cache.Do(c.ctx, crowdName, window, failOnce)
	if errors.Is(err, errLoadFailed) && !ownLoadFailed {
		_, err = c.cache.Do(c.ctx, crowdName, window, failOnce)
	}
	return err
}

func (c *goClient) try(name string, o redlatch.Options, work func()) error {
	held, err := c.locks.TryLock(c.ctx, name, o)
	if err != nil {
		return err
	}
	work()
	return held.Unlock()
}

func (c *goClient) acquireBystander(ttl time.Duration) reply {
	var err error
	c.bystander, err = c.locks.Lock(c.ctx, bystanderName, redlatch.Options{TTL: ttl})
	return replyOf(err)
}

func (c *goClient) releaseBystander() reply { return replyOf(c.bystander.Unlock()) }

func (c *goClient) close() []string {
	ctx, cancel := context.WithTimeout(context.Background(), lease.CallTimeout)
	defer cancel()
	_ = c.locks.Close(ctx) // the audit finds the locks that are left
	return c.warnings.all()
}

func replyOf(err error) reply {
	if err == nil {
		return reply{Verdict: succeeded}
	}
	r := reply{Verdict: otherError, Message: err.Error()}
	switch {
	case errors.Is(err, redlatch.ErrLost):
		r.Verdict = lost
	case errors.Is(err, once.ErrDone):
		r.Verdict = alreadyDone
	case driver.Outage(err):
		r.Verdict = outage
	case errors.Is(err, redlatch.ErrUnavailable):
		r.Verdict = busy
	case errors.Is(err, redlatch.ErrHeld):
		r.Verdict = held
	case errors.Is(err, errLoadFailed):
		r.Verdict = loadFailed
	}
	return r
}
