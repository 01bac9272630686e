package docs

import (
	"context"
	"crypto/rand"
	"errors"
	"math"
	"path/filepath"
	"reflect"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/once"
	"github.com/redlatch/redlatch/quorum"
	"github.com/redlatch/redlatch/redisstore"
)

// migrationRows has the test for each row of the Go table in docs/migrating.md. A test subjects
// redsync, redislock and redlatch to the same event. python/tests/test_migrating.py has the tests
// for the Python table.
var migrationRows = map[string]func(*migration){
	"try once":                              rowTryOnce,
	"wait":                                  rowWait,
	"limit the wait":                        rowLimitWait,
	"release":                               rowRelease,
	"keep the lock during long work":        rowLongWork,
	"confirm that Redis still has the lock": rowConfirm,
	"check the lease without asking Redis":  rowLocalCheck,
	"free the lock of a crashed holder":     rowCrash,
	"limit a holder's total time":           rowTotalTime,
	"limit a holder that makes no progress": rowNoProgress,
	"throttle: admit one caller per period": rowThrottle,
	"detect contention":                     rowContention,
	"detect a loss":                         rowLoss,
}

func TestMigrationTable(t *testing.T) {
	t.Parallel()
	_, section, _ := strings.Cut(readPage(t, "docs/migrating.md"), "\n## From redsync or redislock\n")
	section, _, _ = strings.Cut(section, "\n## ")
	rows := regexp.MustCompile(`(?m)^\| (.+?) \|(.*)$`).FindAllStringSubmatch(section, -1)
	if len(rows) != 1+len(migrationRows) {
		t.Fatalf("the table has %d rows including its header, but there are %d tests", len(rows), len(migrationRows))
	}
	client := redisClient(t, servertest.Redis(t, servertest.RedisConfig{}).Addr())
	for _, row := range rows[1:] {
		task, cells := row[1], row[2]
		t.Run(task, func(t *testing.T) {
			t.Parallel()
			test := migrationRows[task]
			if test == nil {
				t.Fatal("the row has no test")
			}
			source := functionSource(t, test)
			for _, name := range regexp.MustCompile("(\\w+)`").FindAllStringSubmatch(cells, -1) {
				if !regexp.MustCompile(`\b` + name[1] + `\b`).MatchString(source) {
					t.Errorf("the row names %s, which its test does not use", name[1])
				}
			}
			test(newMigration(t, client))
		})
	}
}

// functionSource returns the text of a function of this package.
func functionSource(t *testing.T, function any) string {
	t.Helper()
	f := runtime.FuncForPC(reflect.ValueOf(function).Pointer())
	file, line := f.FileLine(f.Entry())
	lines := strings.Split(readPage(t, "verify/docs/"+filepath.Base(file)), "\n")
	source, _, _ := strings.Cut(strings.Join(lines[line-1:], "\n"), "\n}\n")
	return source
}

// A migration has the three libraries on one server, and a key that no other test uses.
type migration struct {
	*testing.T
	ctx    context.Context
	key    string
	client *redis.Client
	locks  *redlatch.Locker
}

const (
	longLease  = time.Hour // outlasts the test
	shortLease = time.Second
	pollDelay  = 10 * time.Millisecond
)

func newMigration(t *testing.T, client *redis.Client) *migration {
	ctx, cancel := context.WithTimeout(t.Context(), 3*servertest.Patience)
	t.Cleanup(cancel)
	m := &migration{T: t, ctx: ctx, key: t.Name(), client: client}
	m.locks = m.newLocker()
	return m
}

func redisClient(t *testing.T, addr string) *redis.Client {
	client := redis.NewClient(&redis.Options{Addr: addr, ReadTimeout: servertest.Patience})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// newLocker returns the Locker of another process, set up as the guide shows.
func (m *migration) newLocker() *redlatch.Locker {
	client := m.client
	store, err := redisstore.New(client, redisstore.Options{
		NoPrefix: true, // keep the existing keys
		Foreign:  true, // leave gaps for clients that poll; remove it after the migration
	})
	return m.lockerOn(store, err)
}

func (m *migration) lockerOn(store driver.Store, err error) *redlatch.Locker {
	m.Helper()
	m.succeeds(err)
	m.Cleanup(func() { _ = store.Close() })
	locks, err := redlatch.New(store, redlatch.Config{OnUnavailable: redlatch.Wait})
	m.succeeds(err)
	m.Cleanup(func() { _ = locks.Close(context.Background()) })
	return locks
}

// mutex returns a redsync mutex. Unless the options say otherwise, it polls without a limit.
func (m *migration) mutex(options ...redsync.Option) *redsync.Mutex {
	defaults := []redsync.Option{redsync.WithExpiry(longLease), redsync.WithTries(math.MaxInt), redsync.WithRetryDelay(pollDelay)}
	return redsync.New(goredis.NewPool(m.client)).NewMutex(m.key, append(defaults, options...)...)
}

// obtain waits for a redislock lock.
func (m *migration) obtain(ttl time.Duration) *redislock.Lock {
	m.Helper()
	lock, err := redislock.Obtain(m.ctx, m.client, m.key, ttl, &redislock.Options{RetryStrategy: redislock.LinearBackoff(pollDelay)})
	m.succeeds(err)
	return lock
}

// lock waits for a redlatch lock.
func (m *migration) lock(o redlatch.Options) *redlatch.Held {
	m.Helper()
	held, err := m.locks.Lock(m.ctx, m.key, o)
	m.succeeds(err)
	return held
}

// eachHolder calls f while a process that uses each of the libraries holds the lock.
func (m *migration) eachHolder(f func()) {
	m.succeeds(m.mutex().LockContext(m.ctx))
	f()
	m.deleteKey()
	m.obtain(longLease)
	f()
	m.deleteKey()
	held, err := m.newLocker().Lock(m.ctx, m.key, redlatch.Options{TTL: longLease})
	m.succeeds(err)
	f()
	m.succeeds(held.Unlock())
}

func (m *migration) deleteKey() {
	m.Helper()
	m.succeeds(m.client.Del(m.ctx, m.key).Err())
}

// takeOver deletes the key, as a restarting worker might, and lets another process acquire the lock.
func (m *migration) takeOver() {
	m.Helper()
	m.deleteKey()
	m.obtain(longLease)
}

// remaining returns the key's TTL, which is negative if there is no key.
func (m *migration) remaining() time.Duration {
	m.Helper()
	ttl, err := m.client.PTTL(m.ctx, m.key).Result()
	m.succeeds(err)
	return ttl
}

// shorten simulates the passing of most of a long lease.
func (m *migration) shorten() {
	m.Helper()
	m.succeeds(m.client.PExpire(m.ctx, m.key, longLease/4).Err())
}

func (m *migration) awaitExpiry() {
	m.Helper()
	servertest.Eventually(m, servertest.Patience, "the key expires", func() bool { return m.remaining() == -2 })
}

func (m *migration) succeeds(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func (m *migration) fails(err, want error) {
	m.Helper()
	if !errors.Is(err, want) {
		m.Fatalf("got %v, want %v", err, want)
	}
}

func (m *migration) check(condition bool, want string) {
	m.Helper()
	if !condition {
		m.Fatalf("want that %s", want)
	}
}

// errorOf returns the second of two results.
func errorOf[T any](_ T, err error) error { return err }

func isType[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

func rowTryOnce(m *migration) {
	m.eachHolder(func() {
		m.check(isType[*redsync.ErrTaken](m.mutex().TryLockContext(m.ctx)), "redsync is refused")
		m.fails(errorOf(redislock.Obtain(m.ctx, m.client, m.key, longLease, nil)), redislock.ErrNotObtained)
		m.fails(errorOf(m.locks.TryLock(m.ctx, m.key, redlatch.Options{})), redlatch.ErrHeld)
	})
	m.succeeds(errorOf(m.locks.TryLock(m.ctx, m.key, redlatch.Options{})))
}

func rowWait(m *migration) {
	retry := &redislock.Options{RetryStrategy: redislock.LinearBackoff(pollDelay)}
	for _, wait := range []func() error{
		func() error { return m.mutex().LockContext(m.ctx) },
		func() error { return errorOf(redislock.Obtain(m.ctx, m.client, m.key, longLease, retry)) },
		func() error {
			return m.locks.Do(m.ctx, m.key, redlatch.Options{TTL: longLease}, func(context.Context, *redlatch.Held) error { return nil })
		},
		func() error { return errorOf(m.locks.Lock(m.ctx, m.key, redlatch.Options{TTL: longLease})) },
	} {
		m.deleteKey()
		start := time.Now()
		m.obtain(shortLease / 2)
		m.succeeds(wait())
		m.check(time.Since(start) >= shortLease/2-pollDelay, "the wait lasts as long as the earlier hold")
	}
}

func rowLimitWait(m *migration) {
	m.obtain(longLease)
	mutex := m.mutex(redsync.WithTries(3), redsync.WithRetryDelay(pollDelay))
	m.check(isType[*redsync.ErrTaken](mutex.LockContext(m.ctx)), "redsync gives up")
	retry := &redislock.Options{RetryStrategy: redislock.LimitRetry(redislock.LinearBackoff(pollDelay), 3)}
	m.fails(errorOf(redislock.Obtain(m.ctx, m.client, m.key, longLease, retry)), redislock.ErrNotObtained)

	m.waitFails(redlatch.ErrHeld, func() error {
		ctx, cancel := context.WithTimeout(m.ctx, shortLease/4)
		defer cancel()
		return errorOf(m.locks.Lock(ctx, m.key, redlatch.Options{}))
	})
	m.waitFails(redlatch.ErrHeld, func() error {
		return errorOf(m.locks.Lock(m.ctx, m.key, redlatch.Options{MaxWait: shortLease / 4}))
	})
}

// waitFails checks that wait returns want. It repeats a wait that ends before the server's first
// response.
func (m *migration) waitFails(want error, wait func() error) {
	m.Helper()
	var err error
	servertest.Eventually(m, servertest.Patience, "a response", func() bool {
		err = wait()
		return !errors.Is(err, redlatch.ErrUnavailable)
	})
	m.fails(err, want)
}

func rowRelease(m *migration) {
	mutex := m.mutex()
	m.succeeds(mutex.LockContext(m.ctx))
	m.succeeds(errorOf(mutex.Unlock()))
	m.succeeds(m.obtain(longLease).Release(m.ctx))
	m.succeeds(m.lock(redlatch.Options{TTL: longLease}).Unlock())
	m.succeeds(mutex.TryLockContext(m.ctx))
}

func rowLongWork(m *migration) {
	mutex := m.mutex()
	m.succeeds(mutex.LockContext(m.ctx))
	m.shorten()
	m.succeeds(errorOf(mutex.Extend()))
	m.check(m.remaining() > longLease/2, "Extend restores the lease")
	m.deleteKey()

	lock := m.obtain(longLease)
	m.shorten()
	m.succeeds(lock.Refresh(m.ctx, longLease, nil))
	m.check(m.remaining() > longLease/2, "Refresh restores the lease")
	m.deleteKey()

	// A few stalls of the machine can end so short a lease.
	const ttl = 2 * shortLease
	servertest.RetryIfStalled(m, 100*time.Millisecond, func() error {
		held := m.lock(redlatch.Options{TTL: ttl})
		select {
		case <-held.Context().Done():
		case <-time.After(ttl + ttl/4):
		}
		return held.Unlock()
	})
}

func rowConfirm(m *migration) {
	mutex := m.mutex()
	m.succeeds(mutex.LockContext(m.ctx))
	m.takeOver()
	extended, _ := mutex.Extend()
	valid, _ := mutex.Valid() //nolint:staticcheck // existing programs still call it
	m.check(!extended && !valid, "redsync notices the loss")
	m.deleteKey()

	lock := m.obtain(longLease)
	m.takeOver()
	ttl, err := lock.TTL(m.ctx)
	m.check(ttl == 0 && err == nil, "TTL is zero")
	m.fails(lock.Refresh(m.ctx, longLease, nil), redislock.ErrNotObtained)
	m.deleteKey()

	held := m.lock(redlatch.Options{TTL: longLease})
	m.succeeds(held.Renew(m.ctx, 0))
	m.takeOver()
	m.fails(held.Renew(m.ctx, 0), redlatch.ErrLost)
}

func rowLocalCheck(m *migration) {
	mutex := m.mutex(redsync.WithExpiry(shortLease))
	m.succeeds(mutex.LockContext(m.ctx))
	m.awaitExpiry()
	m.check(time.Now().After(mutex.Until()), "Until has passed")
	held := m.lock(redlatch.Options{TTL: shortLease, NoRenew: true})
	m.awaitExpiry()
	m.check(!held.Valid(), "an expired hold is not valid")
	<-held.Context().Done()
	m.fails(held.Unlock(), redlatch.ErrLost)

	// Neither library notices a deleted key.
	mutex = m.mutex()
	m.succeeds(mutex.LockContext(m.ctx))
	m.deleteKey()
	held = m.lock(redlatch.Options{TTL: longLease})
	m.takeOver()
	m.check(time.Now().Before(mutex.Until()) && held.Valid(), "both still trust their lease")
}

func rowCrash(m *migration) {
	m.succeeds(m.mutex(redsync.WithExpiry(longLease)).LockContext(m.ctx))
	m.check(m.remaining() > longLease/2, "redsync's lock remains for its whole expiry")
	m.deleteKey()
	ttl := longLease
	m.obtain(ttl)
	m.check(m.remaining() > ttl/2, "redislock's lock remains for its whole ttl")
	m.deleteKey()

	m.lock(redlatch.Options{}).Abandon()
	m.check(m.remaining() <= redlatch.DefaultTTL, "the default lease is short")
	m.deleteKey()
	m.lock(redlatch.Options{TTL: shortLease}).Abandon()
	m.awaitExpiry()
}

// Each holder hangs, and the next one still acquires the lock.
func rowTotalTime(m *migration) {
	m.succeeds(m.mutex(redsync.WithExpiry(shortLease)).LockContext(m.ctx))
	ttl := shortLease
	m.obtain(ttl)
	held := m.lock(redlatch.Options{TTL: longLease, MaxHold: shortLease})
	m.obtain(longLease)
	m.check(!held.Valid(), "the hold has ended")
}

// Each holder extends its lease after a step, and then hangs. On a stalled machine the extension
// comes too late, so its result is ignored; rowLongWork and rowConfirm check it.
func rowNoProgress(m *migration) {
	mutex := m.mutex(redsync.WithExpiry(shortLease))
	m.succeeds(mutex.LockContext(m.ctx))
	_, _ = mutex.Extend()
	_ = m.obtain(shortLease).Refresh(m.ctx, shortLease, nil)
	held := m.lock(redlatch.Options{TTL: shortLease, NoRenew: true})
	_ = held.Renew(m.ctx, 0)
	m.obtain(longLease)
	m.check(!held.Valid(), "the hold has ended")
}

// Whichever library comes first, the others are refused, even after the first process has exited.
func rowThrottle(m *migration) {
	callers := []func() bool{
		func() bool { return m.mutex().TryLockContext(m.ctx) == nil },
		func() bool { return errorOf(redislock.Obtain(m.ctx, m.client, m.key, longLease, nil)) == nil },
		func() bool {
			locks := m.newLocker()
			first, err := once.Mark(m.ctx, locks, m.key, once.Every(longLease))
			m.succeeds(errors.Join(err, locks.Close(m.ctx)))
			return first
		},
	}
	for _, first := range callers {
		m.check(first(), "the first caller is admitted")
		for _, later := range callers {
			m.check(!later(), "a later caller is refused")
		}
		ttl := m.remaining()
		m.check(longLease/2 < ttl && ttl <= longLease, "the key expires with the period")
		m.deleteKey()
	}
}

func rowContention(m *migration) {
	m.eachHolder(func() {
		m.check(isType[*redsync.ErrTaken](m.mutex().TryLockContext(m.ctx)), "redsync reports ErrTaken")
		ctx, cancel := context.WithCancel(m.ctx)
		cancel() // redsync reports ErrFailed when the context ends its wait
		m.fails(m.mutex().LockContext(ctx), redsync.ErrFailed)
		m.fails(errorOf(redislock.Obtain(m.ctx, m.client, m.key, longLease, nil)), redislock.ErrNotObtained)
		m.fails(errorOf(m.locks.TryLock(m.ctx, m.key, redlatch.Options{})), redlatch.ErrHeld)
	})

	m.succeeds(m.lock(redlatch.Options{TTL: longLease, HoldAtLeast: longLease}).Unlock())
	m.fails(errorOf(m.locks.TryLock(m.ctx, m.key, redlatch.Options{})), redlatch.ErrSealed)
	m.waitFails(redlatch.ErrSealed, func() error {
		return errorOf(m.locks.Lock(m.ctx, m.key, redlatch.Options{MaxWait: shortLease / 4}))
	})
	m.succeeds(m.mutex().TryLockContext(m.ctx)) // other libraries do not see a seal
}

func rowLoss(m *migration) {
	mutex := m.mutex()
	m.succeeds(mutex.LockContext(m.ctx))
	m.deleteKey()
	m.fails(errorOf(mutex.Unlock()), redsync.ErrLockAlreadyExpired)
	lock := m.obtain(longLease)
	m.deleteKey()
	m.fails(lock.Release(m.ctx), redislock.ErrLockNotHeld)
	held := m.lock(redlatch.Options{TTL: longLease})
	m.deleteKey()
	m.fails(held.Unlock(), redlatch.ErrLost)
}

// Each worker continues until all have had their turns, so no group is served only because the
// other has finished.
func TestMigrationOfAHandwrittenLock(t *testing.T) {
	t.Parallel()
	const (
		workersPerGroup = 2
		turns           = 3
		release         = `if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end return 0`
	)
	m := newMigration(t, redisClient(t, servertest.Redis(t, servertest.RedisConfig{}).Addr()))
	var holders, unserved atomic.Int32
	unserved.Store(2 * workersPerGroup)
	work := func(context.Context, *redlatch.Held) error {
		if holders.Add(1) > 1 {
			t.Error("the lock has a second holder")
		}
		time.Sleep(pollDelay)
		holders.Add(-1)
		return nil
	}
	handwritten := func() error {
		token := rand.Text()
		for {
			acquired, err := m.client.SetNX(m.ctx, m.key, token, longLease).Result()
			if err != nil {
				return err
			}
			if acquired {
				return errors.Join(work(m.ctx, nil), m.client.Eval(m.ctx, release, []string{m.key}, token).Err())
			}
			time.Sleep(pollDelay)
		}
	}
	repeat := func(takeTurn func() error) {
		for turn := 1; unserved.Load() > 0; turn++ {
			if err := takeTurn(); err != nil {
				t.Error(err)
				return
			}
			if turn == turns {
				unserved.Add(-1)
			}
			time.Sleep(pollDelay)
		}
	}

	var workers sync.WaitGroup
	for range workersPerGroup {
		locks := m.newLocker()
		converted := func() error { return locks.Do(m.ctx, m.key, redlatch.Options{TTL: longLease}, work) }
		workers.Go(func() { repeat(handwritten) })
		workers.Go(func() { repeat(converted) })
	}
	workers.Wait()
}

func TestMigrationOfRejectedNames(t *testing.T) {
	t.Parallel()
	m := newMigration(t, redisClient(t, servertest.Redis(t, servertest.RedisConfig{}).Addr()))
	for _, m.key = range []string{"fetch:https://example.com/a", "dir:docs/", "/my-lock/", "a ", "My\u00a0Site", strings.Repeat("x", 201)} {
		m.succeeds(m.mutex().TryLockContext(m.ctx))
		m.fails(errorOf(m.locks.TryLock(m.ctx, m.key, redlatch.Options{})), redlatch.ErrInvalid)
	}

	m.key = "user:42"
	m.obtain(longLease)
	m.succeeds(errorOf(m.locks.TryLock(m.ctx, redlatch.Escape(m.key), redlatch.Options{}))) // a second holder

	slashes := m.lockerOn(redisstore.New(m.client, redisstore.Options{KeyTemplate: "/{name}/"}))
	m.fails(errorOf(slashes.TryLock(m.ctx, "my-lock", redlatch.Options{})), redlatch.ErrHeld)
}

func TestMigrationOfSeveralPools(t *testing.T) {
	t.Parallel()
	var members []quorum.Member
	var m *migration
	for range 3 {
		addr := servertest.Redis(t, servertest.RedisConfig{}).Addr()
		m = newMigration(t, redisClient(t, addr))
		store, _ := m.locks.Store()
		members = append(members, quorum.Member{Name: addr, Store: store})
	}
	m.check(errorOf(quorum.New(members[:2], quorum.Options{})) != nil, "two servers are rejected")

	const longest = 24 * time.Hour // so that the servers stay new
	store, err := quorum.New(members, quorum.Options{LongestTTL: longest})
	m.succeeds(err)
	defer store.Close()
	locks := locker(t, store)
	m.fails(errorOf(locks.TryLock(m.ctx, m.key, redlatch.Options{TTL: 2 * longest})), redlatch.ErrUnsupported)
	m.fails(errorOf(locks.TryLock(m.ctx, m.key, redlatch.Options{})), redlatch.ErrUnavailable)
}
