//go:build unix

package cases

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore"
)

// nearDeadline reports a deadline that is always one second away. It triggers a waiter's final
// poll, but does not end the wait on a slow machine.
type nearDeadline struct{ context.Context }

func (nearDeadline) Deadline() (time.Time, bool) { return time.Now().Add(time.Second), true }

// noRegularPolls hides the results of the store's own polls, which would find the lock eventually.
type noRegularPolls struct{ driver.Store }

func (s noRegularPolls) Wait(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	_, _ = s.Store.Wait(ctx, name, id, rev)
	<-ctx.Done()
	return lease.Standing{}, ctx.Err()
}

func TestFinalPollFindsAReleaseThatWasNotPublished(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	held := mustLock(t, userLocker(t, server, "u", "", "~*", "+@all", "resetchannels"), "n", redlatch.Options{TTL: long})
	conn := redis.NewClient(&redis.Options{Addr: server.Addr()})
	defer conn.Close()
	store, err := redisstore.New(conn, redisstore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	locks, err := redlatch.New(noRegularPolls{store}, redlatch.Config{
		OnUnavailable: redlatch.Wait,
		KeepOnClose:   true,
		Observer:      redlatch.Observer{Waiting: func(redlatch.Event) { mustUnlock(t, held) }},
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err = locks.Lock(nearDeadline{ctx}, "n", redlatch.Options{})
	if err := errors.Join(err, locks.Close(t.Context())); err != nil {
		t.Error(err)
	}
}
