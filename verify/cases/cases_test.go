//go:build unix

// Package cases checks redlatch against bugs reported for other lock libraries. Redis cases run on
// real servers, and general cases on several stores. README.md maps each case to its test, or
// explains why it has none.
package cases

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/filestore"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/once"
	"github.com/redlatch/redlatch/redisstore"
	"github.com/redlatch/redlatch/verify/client"
)

const (
	testTimeout = servertest.Patience
	long        = 10 * time.Minute // outlasts every test timeout
	renewedTTL  = 30 * time.Second // renewed every 10 s, which is enough on a busy machine
)

func TestMain(m *testing.M) {
	client.Silence()
	if text, ok := os.LookupEnv(childTaskEnv); ok {
		if err := runChild(text); err != nil {
			fmt.Println("error:", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	servertest.DefaultParallel(16)
	os.Exit(m.Run())
}

// A backend is the storage that the clients of a test share.
type backend struct {
	server *servertest.RedisServer // nil unless the backend is Redis
	dir    string                  // for filestore
	memory *memstore.Store
}

// forEachStore runs the test on Redis, files and memory.
func forEachStore(t *testing.T, run func(t *testing.T, p backend)) {
	t.Parallel()
	t.Run("redisstore", func(t *testing.T) { t.Parallel(); run(t, onRedis(t)) })
	t.Run("filestore", func(t *testing.T) { t.Parallel(); run(t, backend{dir: t.TempDir()}) })
	t.Run("memstore", func(t *testing.T) { t.Parallel(); inMemory(t, run) })
}

// inMemory runs the test on memstore in virtual time.
func inMemory(t *testing.T, run func(t *testing.T, p backend)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { run(t, backend{memory: memstore.New()}) })
}

func onRedis(t *testing.T, args ...string) backend {
	t.Helper()
	return backend{server: servertest.Redis(t, servertest.RedisConfig{Args: args})}
}

// onTimedRedis starts a server whose clock the test can set.
func onTimedRedis(t *testing.T) backend {
	t.Helper()
	return backend{server: servertest.Redis(t, servertest.RedisConfig{Clock: true})}
}

// store opens the backend as a separate client.
func (p backend) store(t *testing.T) driver.Store {
	t.Helper()
	switch {
	case p.server != nil:
		// Disable retries: a release that is resent after a slow response may find the next holder
		// and report a loss.
		return redisAt(t, &redis.Options{Addr: p.server.Addr(), MaxRetries: -1})
	case p.dir != "":
		s, err := filestore.New(p.dir, filestore.Options{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close() })
		return s
	}
	return p.memory
}

// childTask returns a task for a child process that uses this backend.
func (p backend) childTask(do, name string, ttl time.Duration) childTask {
	w := childTask{Do: do, Dir: p.dir, Name: name, TTL: ttl}
	if p.server != nil {
		w.Redis = p.server.Addr()
	}
	return w
}

// retryConfig returns a Config that retries unavailable stores, so that a busy machine does not
// fail the test.
func retryConfig(name string) redlatch.Config {
	return redlatch.Config{Owner: redlatch.Owner{Name: name}, OnUnavailable: redlatch.Wait}
}

// process returns a Locker that acts as a separate process, with the long timeouts of
// client.Unhurried.
func (p backend) process(t *testing.T, name string) *redlatch.Locker {
	t.Helper()
	return locker(t, p.store(t), retryConfig(name))
}

// unsharedProcess is like process, but sets MaxWaiters so that each goroutine has its own claim in
// the store.
func (p backend) unsharedProcess(t *testing.T, name string) *redlatch.Locker {
	t.Helper()
	cfg := retryConfig(name)
	cfg.MaxWaiters = manyWaiters
	return locker(t, p.store(t), cfg)
}

const manyWaiters = 100_000

func redisAt(t *testing.T, o *redis.Options) *redisstore.Store {
	t.Helper()
	return storeOn(t, redis.NewClient(client.Patient(o)))
}

func storeOn(t *testing.T, c redis.UniversalClient) *redisstore.Store {
	t.Helper()
	s, err := redisstore.New(c, redisstore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		s.Close()
		c.Close()
	})
	return s
}

// processAt returns a Locker with production timeouts for the Redis server or relay at addr.
func processAt(t *testing.T, addr, name string) *redlatch.Locker {
	t.Helper()
	return plainLocker(t, storeOn(t, redis.NewClient(&redis.Options{Addr: addr})), retryConfig(name))
}

// locker returns a Locker with long timeouts. It is unsuitable for tests of an unresponsive server.
func locker(t *testing.T, s driver.Store, cfg redlatch.Config) *redlatch.Locker {
	t.Helper()
	return plainLocker(t, client.Unhurried(s), cfg)
}

// plainLocker returns a Locker with production timeouts.
func plainLocker(t *testing.T, s driver.Store, cfg redlatch.Config) *redlatch.Locker {
	t.Helper()
	l, err := redlatch.New(s, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = l.Close(ctx) // fails if the test has broken the store
	})
	return l
}

// mustLock acquires the lock. It retries on ErrUnavailable, because on a busy machine a response
// may take longer than a short lease.
func mustLock(t *testing.T, l *redlatch.Locker, name string, o redlatch.Options) *redlatch.Held {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	for {
		held, err := l.Lock(ctx, name, o)
		if err == nil {
			return held
		}
		if !errors.Is(err, redlatch.ErrUnavailable) || ctx.Err() != nil {
			t.Fatalf("lock %q: %v", name, err)
		}
	}
}

func mustUnlock(t *testing.T, held interface{ Unlock() error }) {
	t.Helper()
	if err := unlock(held); err != nil {
		t.Errorf("unlock: %v", err)
	}
}

// unlock retries a release that gets no response, and ignores a loss caused by a machine stall.
func unlock(held interface{ Unlock() error }) error {
	if err := client.Unlock(held); !client.Outslept(err) {
		return err
	}
	return nil
}

// untilErrorContains calls f until it succeeds or its error contains what. A machine stall can
// cause a timeout error instead.
func untilErrorContains(what string, f func() error) error {
	err := f()
	for began := time.Now(); err != nil && !strings.Contains(err.Error(), what) && time.Since(began) < testTimeout; {
		err = f()
	}
	return err
}

// kinds lists the mutually exclusive error kinds.
var kinds = []error{
	redlatch.ErrHeld, redlatch.ErrSealed, redlatch.ErrLost, redlatch.ErrUnavailable, redlatch.ErrDenied, redlatch.ErrNotHeld,
	redlatch.ErrUnsupported, redlatch.ErrInvalid, redlatch.ErrConflict, redlatch.ErrClosed,
}

// mustBe checks that err matches want and no other kind.
func mustBe(t *testing.T, err, want error) {
	t.Helper()
	for _, kind := range kinds {
		if is := errors.Is(err, kind); is != errors.Is(want, kind) {
			t.Errorf("errors.Is(%v, %q) = %v, want only %q", err, kind, is, want)
		}
	}
}

// queued waits until the lock has n waiters.
func queued(t *testing.T, l *redlatch.Locker, name string, n int) {
	t.Helper()
	servertest.Eventually(t, testTimeout, fmt.Sprintf("%d waiters for %q", n, name), func() bool {
		q, err := l.Inspect(t.Context(), name)
		return err == nil && len(q.Waiters()) == n
	})
}

// free waits until the lock has no claims.
func free(t *testing.T, l *redlatch.Locker, name string) {
	t.Helper()
	servertest.Eventually(t, testTimeout, fmt.Sprintf("%q to be free", name), func() bool {
		q, err := l.Inspect(t.Context(), name)
		return err == nil && len(q.Claims) == 0
	})
}

// do sends a command directly to the Redis server, bypassing any relay.
func (p backend) do(t *testing.T, args ...string) any {
	t.Helper()
	return servertest.MustDo(t, p.server, args...)
}

// value returns the value of the lock key, or "" if it does not exist.
func (p backend) value(t *testing.T, name string) string {
	t.Helper()
	v, _ := p.do(t, "GET", "lock:"+name).(string)
	return v
}

// persistentKeys atomically lists the keys that have no expiry.
func (p backend) persistentKeys(t *testing.T) []any {
	t.Helper()
	return p.do(t, "EVAL", `local bad = {}
		for _, k in ipairs(redis.call('KEYS', '*')) do if redis.call('PTTL', k) == -1 then bad[#bad + 1] = k end end
		return bad`, "0").([]any)
}

// calls matches script calls for the named lock.
func calls(name string) func(args []string) bool {
	return func(args []string) bool {
		return strings.HasPrefix(strings.ToUpper(args[0]), "EVAL") && len(args) > 3 && args[3] == "lock:"+name
	}
}

// caught waits until the trap has caught its request.
func caught(t *testing.T, trap *relay.Trap) {
	t.Helper()
	select {
	case <-trap.Caught():
	case <-time.After(testTimeout):
		t.Fatal("the expected request was not sent")
	}
}

// A monitor records the commands that a server executes, including those in scripts.
type monitor struct {
	t      *testing.T
	server *servertest.RedisServer

	mu    sync.Mutex
	lines []string
	marks int
}

func watch(t *testing.T, server *servertest.RedisServer) *monitor {
	t.Helper()
	conn, err := servertest.Dial(server.Socket())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Do("MONITOR"); err != nil {
		t.Fatal(err)
	}
	m := &monitor{t: t, server: server}
	var reading sync.WaitGroup
	reading.Go(func() {
		for {
			line, err := conn.Receive(time.Hour)
			if err != nil {
				return
			}
			m.mu.Lock()
			m.lines = append(m.lines, fmt.Sprint(line))
			m.mu.Unlock()
		}
	})
	t.Cleanup(func() {
		conn.Close()
		reading.Wait()
	})
	return m
}

// seen returns the commands executed so far that contain all the words, ignoring case.
func (m *monitor) seen(words ...string) []string {
	m.t.Helper()
	m.mu.Lock()
	m.marks++
	mark := fmt.Sprintf("mark %d", m.marks)
	m.mu.Unlock()
	if _, err := m.server.Do("ECHO", mark); err != nil {
		m.t.Fatal(err)
	}
	var found []string
	servertest.Eventually(m.t, testTimeout, "the monitor's "+mark, func() bool {
		m.mu.Lock()
		defer m.mu.Unlock()

		found = found[:0]
		for _, line := range m.lines {
			if strings.Contains(line, strconv.Quote(mark)) {
				return true
			}
			if !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(strings.ToLower(line), strings.ToLower(w)) }) {
				found = append(found, line)
			}
		}
		return false
	})
	return found
}

// A countingStore counts renewals by claim. It is safe for concurrent use.
type countingStore struct {
	driver.Store

	mu     sync.Mutex
	counts map[string]int // renewals by claim ID
}

func (s *countingStore) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	s.mu.Lock()
	for _, ref := range refs {
		s.counts[ref.Token.ID]++
	}
	s.mu.Unlock()
	return s.Store.Renew(ctx, refs)
}

func newCountingStore(s driver.Store) *countingStore {
	return &countingStore{Store: s, counts: make(map[string]int)}
}

func (s *countingStore) renewals(id string) int {
	s.mu.Lock()
	defer s.mu.Unlock()

	return s.counts[id]
}

// renewed waits for n more renewals of the hold, which measures time at the Locker's own pace.
func (s *countingStore) renewed(t *testing.T, held *redlatch.Held, n int) {
	t.Helper()
	id := claimID(held)
	want := s.renewals(id) + n
	servertest.Eventually(t, time.Duration(n)*testTimeout, fmt.Sprintf("%d renewals of %q", n, held.Name()), func() bool {
		if !held.Valid() {
			t.Fatalf("the hold of %q ended: %v", held.Name(), context.Cause(held.Context()))
		}
		return s.renewals(id) >= want
	})
}

func claimID(held *redlatch.Held) string {
	id, _, _ := strings.Cut(held.Token(), ".")
	return id
}

// childTaskEnv is the environment variable that passes a childTask to a child process.
const childTaskEnv = "REDLATCH_CASES_PART"

// A childTask describes the work of a child process.
type childTask struct {
	Do    string // hold, draw or mark
	Redis string // the server's address, or
	Dir   string // filestore's directory
	Name  string
	TTL   time.Duration
	Slots int // of a semaphore
}

// runChild is the main function of a child process. The process exits when its standard input is
// closed, so it cannot outlive the test.
func runChild(text string) error {
	var p childTask
	if err := json.Unmarshal([]byte(text), &p); err != nil {
		return err
	}
	if p.Do == "draw" {
		for range idsPerChild {
			fmt.Println(lease.NewID())
		}
		return nil
	}
	store, err := p.store()
	if err != nil {
		return err
	}
	locks, err := redlatch.New(client.Unhurried(store), retryConfig("child"))
	if err != nil {
		return err
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	if p.Do == "mark" {
		first, err := once.Mark(context.Background(), locks, p.Name, once.Every(p.TTL))
		fmt.Println("marked", first, err)
		return nil
	}
	held, err := locks.Lock(context.Background(), p.Name, redlatch.Options{TTL: p.TTL, Slots: p.Slots})
	if err != nil {
		return err
	}
	fmt.Println("held", held.Token())
	<-held.Context().Done()
	return context.Cause(held.Context())
}

func (p childTask) store() (driver.Store, error) {
	if p.Dir != "" {
		return filestore.New(p.Dir, filestore.Options{})
	}
	return redisstore.New(redis.NewClient(client.Patient(&redis.Options{Addr: p.Redis})), redisstore.Options{})
}

// A child is a process started by a test.
type child struct {
	t     *testing.T
	cmd   *exec.Cmd
	lines chan string
}

func start(t *testing.T, p childTask, env ...string) *child {
	t.Helper()
	text, err := json.Marshal(p)
	if err != nil {
		t.Fatal(err)
	}
	group, err := servertest.NewGroup("")
	if err != nil {
		t.Fatal(err)
	}
	c := &child{t: t, cmd: exec.Command(os.Args[0]), lines: make(chan string, 1<<20)}
	c.cmd.Env = append(os.Environ(), append(env, childTaskEnv+"="+string(text))...)
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: group.ID()}
	c.cmd.Stderr = os.Stderr
	if _, err := c.cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	out, err := c.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var reading sync.WaitGroup
	reading.Go(func() {
		defer close(c.lines)
		for s := bufio.NewScanner(out); s.Scan(); {
			c.lines <- s.Text()
		}
	})
	t.Cleanup(func() {
		group.End()
		reading.Wait()
		_ = c.cmd.Wait()
	})
	return c
}

// expect reads the child's next line, which must have the given prefix, and returns the rest.
func (c *child) expect(begin string) string {
	c.t.Helper()
	select {
	case line, ok := <-c.lines:
		rest, is := strings.CutPrefix(line, begin)
		if !is {
			c.t.Fatalf("the child printed %q (%v), want %q", line, ok, begin)
		}
		return strings.TrimSpace(rest)
	case <-time.After(testTimeout):
		c.t.Fatalf("the child did not print %q", begin)
	}
	return ""
}

func (c *child) signal(s syscall.Signal) {
	c.t.Helper()
	if err := servertest.Signal(c.cmd.Process, s); err != nil {
		c.t.Fatalf("%v: %v", s, err)
	}
}
