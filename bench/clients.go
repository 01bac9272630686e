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
	// Lock blocks until it acquires the lock.
	Lock(ctx context.Context, name string) (unlock func() error, err error)
	Close()
}

// A library is a lock implementation to measure.
type library struct {
	name  string
	open  func(addr string) (locker, error)
	waits bool // whether Lock waits for a held lock
}

// Names of the Redis libraries.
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
	{rueidisLck, rueidislockOpener(false), true},
}

// librariesNamed returns the Redis libraries with the given names.
func librariesNamed(names ...string) []library {
	return slices.DeleteFunc(slices.Clone(libraries), func(lib library) bool { return !slices.Contains(names, lib.name) })
}

// peers are the other libraries.
var peers = []string{redisLock, redSync, rueidisLck}

const (
	// ttl is the lease of every library. It outlasts a round.
	ttl = redlatch.DefaultTTL

	// retry is the polling interval of redislock and redsync. A longer one leaves the lock idle,
	// and a shorter one loads the server.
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

// onStore returns a locker for store. Its Close closes the store and then the clients in below.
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
	_ = l.locks.Close(ctx) // Remaining locks disappear with the server.
	for _, c := range l.closers {
		c.Close()
	}
}

// rawLocker is a minimal lock: SET NX PX and a compare-and-delete script. It does not wait.
type rawLocker struct {
	client redis.UniversalClient
	send   redis.Cmdable
}

var compareDelete = redis.NewScript(`if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end return 0`)

func openRaw(addr string) (locker, error) {
	client := newClient(addr)
	return &rawLocker{client, client}, compareDelete.Load(context.Background(), client).Err()
}

// openPipelined returns a rawLocker that uses go-redis's automatic pipelining.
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

// rueidislockOpener configures one key per lock, which suits a single server. Its documentation
// recommends noLoop, but that leaves waiters stuck, so only uncontended scenarios set it.
func rueidislockOpener(noLoop bool) func(addr string) (locker, error) {
	return func(addr string) (locker, error) {
		locks, err := rueidislock.NewLocker(rueidislock.LockerOption{
			ClientOption:   rueidis.ClientOption{InitAddress: []string{addr}},
			KeyMajority:    1,
			KeyValidity:    ttl,
			NoLoopTracking: noLoop,
			TryNextAfter:   time.Second, // the call timeout; the default of 20 ms fails on a busy machine
		})
		return rueidisLocker{locks}, err
	}
}

func (l rueidisLocker) Lock(ctx context.Context, name string) (func() error, error) {
	_, unlock, err := l.locks.WithContext(ctx, name)
	if err != nil {
		return nil, err
	}
	return func() error {
		unlock() // It does not report whether the lock was still held.
		return nil
	}, nil
}

func (l rueidisLocker) Close() { l.locks.Close() }

var errLost = errors.New("lock was lost before its release")

func released(ok bool, err error) error {
	if err == nil && !ok {
		return errLost
	}
	return err
}
