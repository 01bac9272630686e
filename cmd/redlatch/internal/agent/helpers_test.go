package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/child"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

// fixture is an agent, its client and a rival that uses the Go library, all in virtual time.
type fixture struct {
	t        *testing.T
	agent    *Agent
	store    testStore
	process  fakeProcess
	defaults Defaults
	rival    *redlatch.Locker
	requests *io.PipeWriter
	served   chan struct{}
	reading  chan struct{} // full while the client does not read
	lastID   int

	mu        sync.Mutex
	responses map[int]chan reply
}

func withAgent(t *testing.T, test func(t *testing.T, f *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.call("hello", `"protocol":1,"pid":7`).ok()
		test(t, f)
	})
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, served: make(chan struct{}), reading: make(chan struct{}, 1), responses: make(map[int]chan reply)}
	f.process.done = make(chan struct{})
	f.rival = must(redlatch.New(&f.store.Store, redlatch.Config{Owner: redlatch.Owner{Name: "rival"}}))
	f.agent = New(Config{Open: f.open, Explain: diagnose.Explain, Redact: strings.NewReplacer("hunter2", "xxxxx").Replace})
	f.agent.findProcess = func(int) (clientProcess, error) { return &f.process, nil }
	in, requests := io.Pipe()
	f.requests = requests
	go func() {
		defer close(f.served)
		f.agent.Serve(context.Background(), in, f)
	}()
	t.Cleanup(func() {
		f.disconnect()
		_ = f.rival.Close(context.Background())
	})
	return f
}

func (f *fixture) open(Hello) (*Backend, error) {
	locks, err := redlatch.New(&f.store, redlatch.Config{Observer: Observer()})
	return &Backend{
		Locks: locks, Close: func() {}, Defaults: func(string) Defaults { return f.defaults },
		Who: func(ctx context.Context, name string, _ bool) (view.Lock, error) {
			q, err := locks.Inspect(ctx, name)
			return view.NewLock(name, "mem:", &q), err
		},
	}, err
}

func (f *fixture) disconnect() {
	f.requests.Close()
	<-f.served
}

// Write receives the agent's output.
func (f *fixture) Write(batch []byte) (int, error) {
	f.reading <- struct{}{}
	<-f.reading
	for line := range strings.Lines(string(batch)) {
		r := reply{t: f.t}
		if err := json.Unmarshal([]byte(line), &r.doc); err != nil {
			f.t.Errorf("response %q: %v", line, err)
		}
		r.id = int(r.doc["id"].(float64))
		select {
		case f.inbox(r.id) <- r:
		default:
			f.t.Errorf("duplicate response: %s", line)
		}
	}
	return len(batch), nil
}

func (f *fixture) inbox(id int) chan reply {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.responses[id] == nil {
		f.responses[id] = make(chan reply, 1)
	}
	return f.responses[id]
}

// send writes a request with the given fields and returns its ID.
func (f *fixture) send(op, fields string, args ...any) int {
	f.lastID++
	fmt.Fprintf(f.requests, `{"id":%d,"op":%q%s}`+"\n", f.lastID, op, strings.TrimSuffix(","+fmt.Sprintf(fields, args...), ","))
	return f.lastID
}

func (f *fixture) receive(id int) reply {
	f.t.Helper()
	select {
	case r := <-f.inbox(id):
		return r
	case <-time.After(time.Hour):
		f.t.Fatalf("no response to request %d", id)
		return reply{}
	}
}

func (f *fixture) call(op, fields string, args ...any) reply {
	f.t.Helper()
	return f.receive(f.send(op, fields, args...))
}

func (f *fixture) wantClaims(name string, want int) {
	f.t.Helper()
	synctest.Wait()
	if q := must(f.rival.Inspect(f.t.Context(), name)); len(q.Claims) != want {
		f.t.Fatalf("%s has %d claims, want %d", name, len(q.Claims), want)
	}
}

func (f *fixture) rivalLock(name string) *redlatch.Held {
	return must(f.rival.TryLock(f.t.Context(), name, redlatch.Options{}))
}

func (f *fixture) unlock(held *redlatch.Held) {
	f.t.Helper()
	if err := held.Unlock(); err != nil {
		f.t.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// reply is a response, decoded as JavaScript would.
type reply struct {
	t   *testing.T
	id  int
	doc map[string]any
}

// field returns the value at a dotted path. A list represents its first element.
func (r reply) field(path string) any {
	var v any = r.doc
	for key := range strings.SplitSeq(path, ".") {
		object, _ := v.(map[string]any)
		v = object[key]
		if list, _ := v.([]any); len(list) > 0 {
			v = list[0]
		}
	}
	return v
}

func (r reply) has(path string, want any) reply {
	r.t.Helper()
	if got := r.field(path); got != want {
		r.t.Fatalf("%s = %#v, want %#v in %v", path, got, want, r.doc)
	}
	return r
}

func (r reply) mentions(path, text string) reply {
	r.t.Helper()
	if got, _ := r.field(path).(string); !strings.Contains(got, text) {
		r.t.Fatalf("%s = %q, want it to contain %q", path, got, text)
	}
	return r
}

func (r reply) ok() reply {
	r.t.Helper()
	return r.has("error.code", nil)
}

func (r reply) fails(code string) reply {
	r.t.Helper()
	return r.has("error.code", code)
}

func (r reply) validity() time.Duration {
	r.t.Helper()
	return time.Duration(r.ok().field("valid_ms").(float64) * float64(time.Millisecond))
}

// testStore counts and delays joins, and can fail joins, waits, renewals and releases.
type testStore struct {
	memstore.Store

	joins atomic.Int64
	down  atomic.Bool

	failsRenewals atomic.Bool
	failsReleases atomic.Bool
	joinDelay     atomic.Int64 // a time.Duration
}

var errDown = errors.New("cannot reach redis://:hunter2@store")

func (s *testStore) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	if s.joins.Add(1); s.down.Load() {
		return lease.Standing{}, errDown
	}
	if delay := time.Duration(s.joinDelay.Load()); delay > 0 && !elapsed.Pause(ctx, delay) {
		return lease.Standing{}, &driver.Fault{Err: ctx.Err()}
	}
	return s.Store.Join(ctx, name, c)
}

// Wait notices an outage within a second, like a store that polls.
func (s *testStore) Wait(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	for !s.down.Load() {
		if st, err := s.poll(ctx, name, id, rev); err == nil || ctx.Err() != nil {
			return st, err
		}
	}
	return lease.Standing{}, errDown
}

func (s *testStore) poll(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return s.Store.Wait(ctx, name, id, rev)
}

func (s *testStore) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	if s.down.Load() {
		return lease.Queue{}, errDown
	}
	return s.Store.Inspect(ctx, name)
}

func (s *testStore) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	if s.failsRenewals.Load() {
		return slices.Repeat([]driver.Outcome{{Err: errDown}}, len(refs))
	}
	return s.Store.Renew(ctx, refs)
}

func (s *testStore) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	if s.down.Load() || s.failsReleases.Load() {
		return lease.Standing{}, errDown
	}
	return s.Store.Leave(ctx, name, id, ticket, seal)
}

type fakeProcess struct {
	done            chan struct{}
	stopped, killed atomic.Bool
}

func (p *fakeProcess) exited() <-chan struct{} { return p.done }
func (p *fakeProcess) killable() bool          { return true }

func (p *fakeProcess) Mark() child.Mark                   { return 0 }
func (p *fakeProcess) Exiting() bool                      { return false }
func (p *fakeProcess) StopSubprocesses(child.StopOptions) {}

func (p *fakeProcess) Kill() error {
	p.killed.Store(true)
	return nil
}

func (p *fakeProcess) state() processState {
	if p.stopped.Load() {
		return stopped
	}
	return running
}
