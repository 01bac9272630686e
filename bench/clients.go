//go:build unix

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/redisstore"
)

// A locker is one client of a lock library, with connections of its own.
type locker interface {
	// Lock waits until it has the lock.
	Lock(ctx context.Context, name string) (unlock func() error, err error)
	Close()
}

// A library is what can be measured.
type library struct {
	name  string
	open  func(addr string) (locker, error)
	waits bool // its Lock waits for a lock that is taken
}

// The names of those that goals speak of.
const (
	ours         = "redlatch"
	oursPlain    = "redlatch, plain"
	raw          = "raw"
	rawPipelined = "raw, pipelined"
	redisLock    = "redislock"
	redSync      = "redsync"
	rueidisLck   = "rueidislock"
)

var libraries = []library{
	{ours, openRedlatch, true},
	{oursPlain, openPlain, true},
	{raw, openRaw, false},
	{rawPipelined, openPipelined, false},
	{redisLock, openRedislock, true},
	{redSync, openRedsync, true},
	{rueidisLck, openRueidislock, true},
}

// librariesNamed returns the Redis libraries with the given names.
func librariesNamed(names ...string) []library {
	return slices.DeleteFunc(slices.Clone(libraries), func(lib library) bool { return !slices.Contains(names, lib.name) })
}

// peers are the other libraries.
var peers = []string{redisLock, redSync, rueidisLck}

const (
	// ttl is the same for all, so that no round sees a lease run out.
	ttl = redlatch.DefaultTTL

	// retry is how often redislock and redsync look again, which have no other way to wait. A longer pause leaves the lock idle for
	// longer; a shorter one keeps the server busy with questions.
	retry = 10 * time.Millisecond
)

// redlatchLocker is redlatch on any store.
type redlatchLocker struct {
	locks   *redlatch.Locker
	options redlatch.Options
	closers []io.Closer
}

func openRedlatch(addr string) (locker, error) { return openWith(addr, redlatch.Options{}) }

func openWith(addr string, options redlatch.Options) (locker, error) {
	client := newClient(addr)
	store, err := redisstore.New(client, redisstore.Options{})
	if err != nil {
		return nil, err
	}
	return onStore(store, options, client)
}

func openPlain(addr string) (locker, error) {
	client := newClient(addr)
	store, err := redisstore.NewPlain(client, redisstore.Options{})
	if err != nil {
		return nil, err
	}
	return onStore(store, redlatch.Options{}, client)
}

// onStore returns redlatch on a store. It closes the store and then what is below it.
func onStore(store driver.Store, options redlatch.Options, below ...io.Closer) (*redlatchLocker, error) {
	locks, err := redlatch.New(store, redlatch.Config{})
	if err != nil {
		return nil, err
	}
	return &redlatchLocker{locks, options, append([]io.Closer{store}, below...)}, nil
}

func (l *redlatchLocker) Lock(ctx context.Context, name string) (func() error, error) {
	held, err := l.locks.Lock(ctx, name, l.options)
	if err != nil {
		return nil, err
	}
	return held.Unlock, nil
}

func (l *redlatchLocker) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), endLimit)
	defer cancel()
	_ = l.locks.Close(ctx) // What is left ends with the run.
	for _, c := range l.closers {
		c.Close()
	}
}

// rawLocker is the least that a lock can be: SET NX PX, and a script that deletes the key if it has the same value. It does not wait.
type rawLocker struct {
	client redis.UniversalClient
	send   redis.Cmdable
}

var compareDelete = redis.NewScript(`if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end return 0`)

func openRaw(addr string) (locker, error) {
	client := newClient(addr)
	return &rawLocker{client, client}, compareDelete.Load(context.Background(), client).Err()
}

// openPipelined collects the calls of all goroutines into shared pipelines, as go-redis offers it.
func openPipelined(addr string) (locker, error) {
	client := redis.NewClient(&redis.Options{Addr: addr})
	client.AddHook(emptyHook{})
	pipelined, err := client.AutoPipeline()
	if err != nil {
		return nil, err
	}
	return &rawLocker{client, pipelined}, compareDelete.Load(context.Background(), client).Err()
}

func (l *rawLocker) Lock(ctx context.Context, name string) (func() error, error) {
	name = "raw:" + name
	token := rand.Text()
	if ok, err := l.send.SetNX(ctx, name, token, ttl).Result(); err != nil || !ok {
		return nil, fmt.Errorf("SET NX: %v, %w", ok, err)
	}
	return func() error {
		n, err := compareDelete.EvalSha(context.Background(), l.send, []string{name}, token).Int()
		return released(n == 1, err)
	}, nil
}

func (l *rawLocker) Close() { _ = l.client.Close() }

type redislockLocker struct {
	client redis.UniversalClient
	locks  *redislock.Client
}

func openRedislock(addr string) (locker, error) {
	client := newClient(addr)
	return &redislockLocker{client, redislock.New(client)}, nil
}

func (l *redislockLocker) Lock(ctx context.Context, name string) (func() error, error) {
	lock, err := l.locks.Obtain(ctx, "redislock:"+name, ttl, &redislock.Options{RetryStrategy: redislock.LinearBackoff(retry)})
	if err != nil {
		return nil, err
	}
	return func() error { return lock.Release(context.Background()) }, nil
}

func (l *redislockLocker) Close() { _ = l.client.Close() }

type redsyncLocker struct {
	client redis.UniversalClient
	locks  *redsync.Redsync
}

func openRedsync(addr string) (locker, error) {
	client := newClient(addr)
	return &redsyncLocker{client, redsync.New(goredis.NewPool(client))}, nil
}

func (l *redsyncLocker) Lock(ctx context.Context, name string) (func() error, error) {
	mutex := l.locks.NewMutex("redsync:"+name, redsync.WithExpiry(ttl), redsync.WithTries(math.MaxInt), redsync.WithRetryDelay(retry))
	if err := mutex.LockContext(ctx); err != nil {
		return nil, err
	}
	return func() error { return released(mutex.Unlock()) }, nil
}

func (l *redsyncLocker) Close() { _ = l.client.Close() }

type rueidisLocker struct{ locks rueidislock.Locker }

// openRueidislock sets what suits a single server: one key a lock. With NoLoopTracking it is no quicker, and waiters get stuck.
func openRueidislock(addr string) (locker, error) {
	locks, err := rueidislock.NewLocker(rueidislock.LockerOption{
		ClientOption: rueidis.ClientOption{InitAddress: []string{addr}},
		KeyMajority:  1,
		KeyValidity:  ttl,
		TryNextAfter: time.Second, // how long a call may take: the default of 20 ms fails on a busy machine
	})
	return rueidisLocker{locks}, err
}

func (l rueidisLocker) Lock(ctx context.Context, name string) (func() error, error) {
	_, unlock, err := l.locks.WithContext(ctx, name)
	if err != nil {
		return nil, err
	}
	return func() error {
		unlock() // It does not say whether the lock was still held.
		return nil
	}, nil
}

func (l rueidisLocker) Close() { l.locks.Close() }

var errLost = errors.New("the lock was not there any more")

func released(ok bool, err error) error {
	if err == nil && !ok {
		return errLost
	}
	return err
}
