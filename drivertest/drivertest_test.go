package drivertest

import (
	"context"
	"fmt"
	"iter"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

// A recorder is a T that collects the failures of one test case, which must run in its own
// goroutine.
type recorder struct {
	ctx context.Context

	mu      sync.Mutex
	faults  []string
	cleanup []func()
}

func (r *recorder) Helper()                  {}
func (r *recorder) Context() context.Context { return r.ctx }

func (r *recorder) Cleanup(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.cleanup = append(r.cleanup, f)
}

func (r *recorder) Errorf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.faults = append(r.faults, fmt.Sprintf(format, args...))
}

func (r *recorder) Fatalf(format string, args ...any) {
	r.Errorf(format, args...)
	runtime.Goexit()
}

// runSuite runs all test cases, or those of one file, concurrently in virtual time. It returns the
// failures by test case.
func runSuite(t *testing.T, seed uint64, file string, open func() driver.Store) map[string][]string {
	t.Helper()
	found := make(map[string][]string)
	synctest.Test(t, func(t *testing.T) {
		features := open().Features()
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		var mu sync.Mutex
		var work sync.WaitGroup
		for _, s := range testCases(features) {
			if file != "" && s.file != file {
				continue
			}
			work.Go(func() {
				r := &recorder{ctx: ctx}
				all(func() { s.run(newFixture(r, open, features, seed)) })
				for _, cleanup := range slices.Backward(r.cleanup) {
					all(cleanup)
				}
				mu.Lock()
				defer mu.Unlock()
				if len(r.faults) > 0 {
					found[s.file+": "+s.title] = r.faults
				}
			})
		}
		work.Wait()
	})
	return found
}

// A fakeStore is a polling store built on lease.Queue, with optional defects.
type fakeStore struct {
	driver.Notices

	mu      sync.Mutex
	names   map[string]*lease.Queue
	defects defects
	started time.Time
	nodeID  string
}

// defects overrides parts of a fakeStore. The zero value is a correct store.
type defects struct {
	name   func(name string) string
	join   func(q *lease.Queue, c lease.Claim, now time.Time) (lease.Standing, error)
	renew  func(q *lease.Queue, r driver.Ref, now time.Time) lease.Standing
	leave  func(q *lease.Queue, id string, ticket uint64, s lease.Seal, now time.Time) lease.Standing
	before func(q *lease.Queue, now time.Time) // called before each operation
	after  func(q *lease.Queue, st *lease.Standing)
	wait   func(ctx context.Context, changed bool) bool // reports whether Wait returns
	list   func(names []string) []string
	out    func(out []driver.Outcome)
	min    time.Duration
	mute   bool // sends no break notices
	late   bool // applies a join after its timeout, and reports no effect
	node   func(n *lease.Node)
}

func newFakeStore(b defects) *fakeStore {
	return &fakeStore{names: make(map[string]*lease.Queue), defects: b, nodeID: lease.NewID()}
}

func (s *fakeStore) queue(name string) (*lease.Queue, time.Time) {
	if s.defects.name != nil {
		name = s.defects.name(name)
	}
	q := s.names[name]
	if q == nil {
		q = new(lease.Queue)
		s.names[name] = q
	}
	now := time.Now()
	if s.started.IsZero() {
		s.started = now
	}
	if s.defects.before != nil {
		s.defects.before(q, now)
	}
	return q, now
}

func (s *fakeStore) date(q *lease.Queue, st lease.Standing, asked time.Time) lease.Standing {
	if s.defects.after != nil {
		s.defects.after(q, &st)
	}
	st.Asked = lease.Instant(asked.UnixNano())
	st.Rev = st.Ticket<<4 | uint64(st.State)<<1 | 1
	if st.Seal.Closed() {
		st.Rev |= 1 << 62
	}
	return st
}

func (s *fakeStore) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	asked := time.Now()
	if ctx.Err() != nil && !s.defects.late {
		return lease.Standing{NoEffect: true}, ctx.Err()
	}
	if c.TTL < 10*time.Millisecond-s.defects.min {
		return lease.Standing{}, &driver.Fault{Kind: driver.Refused, Err: fmt.Errorf("too short")}
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	q, now := s.queue(name)
	join := (*lease.Queue).Join
	if s.defects.join != nil {
		join = s.defects.join
	}
	st, err := join(q, c, now)
	if ctx.Err() != nil {
		return lease.Standing{NoEffect: s.defects.late}, ctx.Err()
	}
	if err != nil {
		return st, err
	}
	if c.Vote {
		st.Node = s.self(now)
	}
	return s.date(q, st, asked), nil
}

func (s *fakeStore) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	asked := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()

	out := make([]driver.Outcome, len(refs))
	for i, r := range refs {
		if out[i].Err = ctx.Err(); out[i].Err != nil {
			continue
		}
		q, now := s.queue(r.Name)
		var st lease.Standing
		if s.defects.renew != nil {
			st = s.defects.renew(q, r, now)
		} else {
			st = q.Renew(r.Token.ID, r.Token.Ticket, r.TTL, r.Fence, now)
		}
		out[i].Standing = s.date(q, st, asked)
	}
	if s.defects.out != nil {
		s.defects.out(out)
	}
	return out
}

func (s *fakeStore) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	asked := time.Now()
	if ctx.Err() != nil {
		return lease.Standing{}, ctx.Err()
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	q, now := s.queue(name)
	leave := (*lease.Queue).Leave
	if s.defects.leave != nil {
		leave = s.defects.leave
	}
	st := leave(q, id, ticket, seal, now)
	if st.State == lease.Held && seal.By != "" && !s.defects.mute {
		s.Tell(driver.Notice{Name: name, ID: id, Seal: seal})
	}
	return s.date(q, st, asked), nil
}

func (s *fakeStore) Wait(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	answer := func(_ context.Context, changed bool) bool { return changed }
	if s.defects.wait != nil {
		answer = s.defects.wait
	}
	for ctx.Err() == nil {
		st := s.standing(name, id)
		if answer(ctx, st.Rev != rev) {
			return st, nil
		}
		elapsed.Pause(ctx, time.Millisecond)
	}
	return lease.Standing{}, ctx.Err()
}

func (s *fakeStore) standing(name, id string) lease.Standing {
	asked := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()

	q, now := s.queue(name)
	return s.date(q, q.Standing(id, now), asked)
}

func (s *fakeStore) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	if ctx.Err() != nil {
		return lease.Queue{}, ctx.Err()
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	q, now := s.queue(name)
	q.Advance(now)
	c := lease.Queue{Now: q.Now, Last: q.Last, Claims: append([]lease.Entry(nil), q.Claims...)}
	c.SetSeal(q.Seal())
	return c, nil
}

func (s *fakeStore) Names(ctx context.Context, prefix string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		s.mu.Lock()
		var names []string
		for name, q := range s.names {
			if q.Advance(time.Now()); (len(q.Claims) > 0 || q.Seal().Closed()) && strings.HasPrefix(name, prefix) {
				names = append(names, name)
			}
		}
		s.mu.Unlock()
		if s.defects.list != nil {
			names = s.defects.list(names)
		}
		if ctx.Err() != nil {
			yield("", ctx.Err())
			return
		}
		for _, name := range names {
			if !yield(name, nil) {
				return
			}
		}
	}
}

func (s *fakeStore) Node(context.Context) (lease.Node, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	_, now := s.queue("node")
	return s.self(now), nil
}

func (s *fakeStore) self(now time.Time) lease.Node {
	n := lease.Node{ID: s.nodeID, Uptime: now.Sub(s.started), Clock: now}
	if s.defects.node != nil {
		s.defects.node(&n)
	}
	return n
}

// Features reports Push, because the store polls fast enough to pass those tests.
func (s *fakeStore) Features() driver.Features { return memstore.New().Features() }

func (s *fakeStore) Close() error { return nil }

func TestCorrectStorePasses(t *testing.T) {
	const seed = 7
	mem := new(memstore.Store)
	for name, open := range map[string]func() driver.Store{
		"memstore": func() driver.Store { return mem },
		"fake":     opener(newFakeStore(defects{})),
	} {
		for title, faults := range runSuite(t, seed, "", open) {
			t.Errorf("%s (seed %d), %s:\n%s", name, seed, title, strings.Join(faults, "\n"))
		}
	}
}

func opener(s driver.Store) func() driver.Store { return func() driver.Store { return s } }

// Each store has one defect that occurs in some lock library. The test cases in the named file must
// detect it.
func TestDefectiveStoreFails(t *testing.T) {
	unnoticed := make(map[turn]bool) // tickets that were last reported as waiting
	tests := []struct {
		store string
		by    string
		b     defects
	}{
		{"grants in reverse order", "queue", defects{after: func(q *lease.Queue, _ *lease.Standing) {
			for i := 1; i+1 < len(q.Claims); i++ { // reverse the waiters
				if q.Claims[i].Ticket < q.Claims[i+1].Ticket && !q.Claims[i].Held() {
					q.Claims[i], q.Claims[i+1] = q.Claims[i+1], q.Claims[i]
				}
			}
		}}},
		{"takes a timeout as proof that a join had no effect", "fault", defects{late: true}},
		{"lets NoWait claims steal the lock", "queue", defects{join: func(q *lease.Queue, c lease.Claim, now time.Time) (lease.Standing, error) {
			st, err := q.Join(c, now)
			if st.State == lease.Busy && c.NoWait && st.Holder != nil {
				q.Leave(st.Holder.ID, 0, lease.Seal{}, now)
				q.Claims = nil
				return q.Join(c, now)
			}
			return st, err
		}}},
		{"lets readers pass a writer that waits", "share", defects{join: func(q *lease.Queue, c lease.Claim, now time.Time) (lease.Standing, error) {
			st, err := q.Join(c, now)
			if hs := q.Holders(); c.Mode == lease.Shared && st.State == lease.Waiting && len(hs) > 0 && hs[0].Mode == lease.Shared {
				last := len(q.Claims) - 1
				e := q.Claims[last]
				copy(q.Claims[len(hs)+1:], q.Claims[len(hs):last])
				q.Claims[len(hs)] = e
				return q.Standing(c.ID, now), nil
			}
			return st, err
		}}},
		{"queues NoWait claims", "queue", defects{join: func(q *lease.Queue, c lease.Claim, now time.Time) (lease.Standing, error) {
			c.NoWait = false
			return q.Join(c, now)
		}}},
		{"treats a repeated join as a new claim", "queue", defects{join: func(q *lease.Queue, c lease.Claim, now time.Time) (lease.Standing, error) {
			q.Advance(now)
			for i, e := range q.Claims {
				if e.ID == c.ID {
					q.Claims = append(q.Claims[:i:i], q.Claims[i+1:]...)
					break
				}
			}
			return q.Join(c, now)
		}}},
		{"ignores MaxWaiters", "queue", defects{join: func(q *lease.Queue, c lease.Claim, now time.Time) (lease.Standing, error) {
			c.MaxWaiters = 0
			return q.Join(c, now)
		}}},
		{"strips braces from names", "queue", defects{name: func(name string) string { return strings.NewReplacer("{", "", "}", "").Replace(name) }}},
		{"ignores the case of names", "queue", defects{name: strings.ToLower}},
		{"omits the holder", "queue", defects{after: func(_ *lease.Queue, st *lease.Standing) { st.Holder = nil }}},
		{"misses wake-ups", "wait", defects{wait: func(ctx context.Context, changed bool) bool {
			if !changed {
				elapsed.Pause(ctx, time.Hour)
			}
			return changed
		}}},
		{"returns from Wait without a change", "wait", defects{wait: func(ctx context.Context, _ bool) bool {
			elapsed.Pause(ctx, time.Millisecond) // lets virtual time advance
			return true
		}}},
		{"ignores cancellation", "wait", defects{wait: func(ctx context.Context, changed bool) bool {
			if !changed {
				elapsed.Pause(context.Background(), time.Hour)
			}
			return changed
		}}},
		{"ends a lease early", "expiry", defects{before: func(q *lease.Queue, now time.Time) {
			q.Claims = slices.DeleteFunc(q.Claims, func(e lease.Entry) bool { return e.Expires.Sub(now) < short/10 })
		}}},
		{"never ends a lease", "expiry", defects{before: func(q *lease.Queue, _ time.Time) {
			for i := range q.Claims {
				q.Claims[i].Expires = q.Claims[i].Expires.Add(time.Hour)
			}
		}}},
		{"revives expired claims", "expiry", defects{renew: func(q *lease.Queue, r driver.Ref, now time.Time) lease.Standing {
			st := q.Renew(r.Token.ID, r.Token.Ticket, r.TTL, r.Fence, now)
			if st.State == lease.Gone && len(q.Claims) == 0 {
				st, _ = q.Join(lease.Claim{ID: r.Token.ID, TTL: r.TTL}, now)
			}
			return st
		}}},
		{"renews without comparing tickets", "expiry", defects{renew: func(q *lease.Queue, r driver.Ref, now time.Time) lease.Standing {
			return q.Renew(r.Token.ID, 0, r.TTL, r.Fence, now)
		}}},
		{"renews any holder", "expiry", defects{renew: func(q *lease.Queue, r driver.Ref, now time.Time) lease.Standing {
			if q.Advance(now); len(q.Claims) > 0 {
				return q.Renew(q.Claims[0].ID, 0, r.TTL, r.Fence, now)
			}
			return lease.Standing{}
		}}},
		{"does not renew", "expiry", defects{renew: func(q *lease.Queue, r driver.Ref, now time.Time) lease.Standing {
			return q.Renew(r.Token.ID, r.Token.Ticket, 0, r.Fence, now)
		}}},
		{"shortens the lease on renewal", "expiry", defects{renew: func(q *lease.Queue, r driver.Ref, now time.Time) lease.Standing {
			q.Renew(r.Token.ID, r.Token.Ticket, 0, r.Fence, now)
			for i, e := range q.Claims {
				if e.ID == r.Token.ID && e.Ticket == r.Token.Ticket {
					q.Claims[i].Expires = now.Add(r.TTL)
				}
			}
			return q.Renew(r.Token.ID, r.Token.Ticket, r.TTL, r.Fence, now)
		}}},
		{"shortens the lease on a repeated join", "expiry", defects{join: func(q *lease.Queue, c lease.Claim, now time.Time) (lease.Standing, error) {
			q.Advance(now)
			for i, e := range q.Claims {
				if e.ID == c.ID {
					q.Claims[i].Expires = now.Add(c.TTL)
				}
			}
			return q.Join(c, now)
		}}},
		{"accepts any TTL", "expiry", defects{min: time.Minute}},
		{"returns renewal outcomes out of order", "expiry", defects{out: func(out []driver.Outcome) {
			for i := 0; i+1 < len(out); i += 2 {
				out[i], out[i+1] = out[i+1], out[i]
			}
		}}},
		{"reuses tickets", "fence", defects{after: func(q *lease.Queue, _ *lease.Standing) {
			if len(q.Claims) == 0 {
				q.Last = 0
			}
		}, join: func(q *lease.Queue, c lease.Claim, now time.Time) (lease.Standing, error) {
			if c.Fence == 0 {
				c.Fence = 1
			}
			return q.Join(c, now)
		}}},
		{"ignores proposed tickets", "fence", defects{join: func(q *lease.Queue, c lease.Claim, now time.Time) (lease.Standing, error) {
			c.Fence = 0
			return q.Join(c, now)
		}}},
		{"accepts any proposed ticket", "fence", defects{join: func(q *lease.Queue, c lease.Claim, now time.Time) (lease.Standing, error) {
			if c.Fence != 0 {
				q.Last = 0
			}
			return q.Join(c, now)
		}}},
		{"lets any claim raise the last ticket", "fence", defects{renew: func(q *lease.Queue, r driver.Ref, now time.Time) lease.Standing {
			q.Last = max(q.Last, r.Fence)
			return q.Renew(r.Token.ID, r.Token.Ticket, r.TTL, r.Fence, now)
		}}},
		{"never raises the last ticket", "fence", defects{renew: func(q *lease.Queue, r driver.Ref, now time.Time) lease.Standing {
			return q.Renew(r.Token.ID, r.Token.Ticket, r.TTL, 0, now)
		}}},
		{"does not reserve Room", "fence", defects{join: func(q *lease.Queue, c lease.Claim, now time.Time) (lease.Standing, error) {
			asked := c.Room
			c.Room = 0
			st, err := q.Join(c, now)
			st.Room = asked
			return st, err
		}}},
		{"derives tickets from age", "fence", defects{join: func(q *lease.Queue, c lease.Claim, now time.Time) (lease.Standing, error) {
			st, err := q.Join(c, now)
			if i := len(q.Claims) - 1; c.Age > 0 && st.State == lease.Waiting {
				st.Ticket = uint64(now.Add(-c.Age).UnixMicro())
				q.Claims[i].ID, q.Claims[i].Ticket = c.ID, st.Ticket
			}
			return st, err
		}}},
		{"omits the previous ticket", "fence", defects{after: func(_ *lease.Queue, st *lease.Standing) { st.Prev = 0 }}},
		{"does not seal", "seal", defects{leave: func(q *lease.Queue, id string, ticket uint64, _ lease.Seal, now time.Time) lease.Standing {
			return q.Leave(id, ticket, lease.Seal{}, now)
		}}},
		{"lets any claim seal", "seal", defects{leave: func(q *lease.Queue, id string, ticket uint64, s lease.Seal, now time.Time) lease.Standing {
			st := q.Leave(id, ticket, s, now)
			if s.Closed() && !q.Seal().Closed() && s.Victim == "" {
				q.SetSeal(s)
			}
			return st
		}}},
		{"lifts a seal with any leave", "seal", defects{leave: func(q *lease.Queue, id string, ticket uint64, s lease.Seal, now time.Time) lease.Standing {
			if st := q.Standing(id, now); st.State == lease.Gone && s.Victim == "" {
				q.SetSeal(lease.Seal{})
			}
			return q.Leave(id, ticket, s, now)
		}}},
		{"breaks without a seal", "seal", defects{leave: func(q *lease.Queue, id string, ticket uint64, s lease.Seal, now time.Time) lease.Standing {
			if s.Victim != "" {
				s = lease.Seal{}
			}
			return q.Leave(id, ticket, s, now)
		}}},
		{"does not notify the victim", "seal", defects{mute: true}},
		{"seals on an immediate break", "seal", defects{leave: func(q *lease.Queue, id string, ticket uint64, s lease.Seal, now time.Time) lease.Standing {
			if s.Victim != "" {
				s.For = 1
			}
			return q.Leave(id, ticket, s, now)
		}}},
		{"ignores the victim's acknowledgement", "seal", defects{leave: func(q *lease.Queue, id string, ticket uint64, s lease.Seal, now time.Time) lease.Standing {
			if q.Advance(now); q.Seal().Victim == id && s.Victim == "" {
				return lease.Standing{}
			}
			return q.Leave(id, ticket, s, now)
		}}},
		{"omits who broke the lock", "seal", defects{after: func(_ *lease.Queue, st *lease.Standing) { st.Seal.By, st.Seal.Reason = "", "" }}},
		{"loses a seal's value", "seal", defects{after: func(_ *lease.Queue, st *lease.Standing) {
			st.Seal.Value = strings.ToValidUTF8(st.Seal.Value, "?")
		}}},
		{"hides seals from waiters", "seal", defects{after: func(_ *lease.Queue, st *lease.Standing) {
			if st.State == lease.Waiting {
				st.Seal = lease.Seal{}
			}
		}}},
		{"unlocks without comparing", "cancel", defects{leave: func(q *lease.Queue, id string, ticket uint64, s lease.Seal, now time.Time) lease.Standing {
			st := q.Leave(id, ticket, s, now)
			if hs := q.Holders(); st.State == lease.Gone && len(hs) > 0 {
				q.Leave(hs[0].ID, 0, s, now)
			}
			return st
		}}},
		{"leaves with any ticket", "cancel", defects{leave: func(q *lease.Queue, id string, _ uint64, s lease.Seal, now time.Time) lease.Standing {
			return q.Leave(id, 0, s, now)
		}}},
		{"writes a tombstone for a leave with a ticket", "cancel", defects{leave: func(q *lease.Queue, id string, ticket uint64, s lease.Seal, now time.Time) lease.Standing {
			st := q.Leave(id, ticket, s, now)
			if st.State == lease.Gone {
				q.Leave(id, 0, s, now)
			}
			return st
		}}},
		{"writes no tombstones", "cancel", defects{leave: func(q *lease.Queue, id string, ticket uint64, s lease.Seal, now time.Time) lease.Standing {
			st := q.Leave(id, ticket, s, now)
			if st.State != lease.Gone {
				return st
			}
			fresh := lease.Queue{Now: q.Now, Last: q.Last, Claims: q.Claims}
			fresh.SetSeal(q.Seal())
			*q = fresh
			return st
		}}},
		{"does not release an unobserved grant", "cancel", defects{leave: func(q *lease.Queue, id string, ticket uint64, s lease.Seal, now time.Time) lease.Standing {
			if st := q.Standing(id, now); st.State == lease.Held && unnoticed[turn{q, st.Ticket}] && len(q.Claims) > 1 {
				return st
			}
			return q.Leave(id, ticket, s, now)
		}, after: func(q *lease.Queue, st *lease.Standing) { unnoticed[turn{q, st.Ticket}] = st.State == lease.Waiting }}},
		{"ignores mode conflicts", "queue", defects{join: func(q *lease.Queue, c lease.Claim, now time.Time) (lease.Standing, error) {
			st, err := q.Join(c, now)
			if err != nil && c.MaxWaiters == 0 {
				return lease.Standing{State: lease.Busy}, nil
			}
			return st, err
		}}},
		{"gives one permit too many", "share", defects{join: func(q *lease.Queue, c lease.Claim, now time.Time) (lease.Standing, error) {
			if c.Mode == lease.Permit {
				c.Slots++
			}
			return q.Join(c, now)
		}}},
		{"counts each permit as one", "share", defects{join: func(q *lease.Queue, c lease.Claim, now time.Time) (lease.Standing, error) {
			if c.Mode == lease.Permit {
				c.Need = 1
			}
			return q.Join(c, now)
		}}},
		{"lists all names whatever the prefix", "inspect", defects{list: func(names []string) []string { return append(names, "other") }}},
		{"lists no sealed names", "seal", defects{list: func(names []string) []string {
			return slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "/left") })
		}}},
		{"lists no names", "inspect", defects{list: func([]string) []string { return nil }}},
		{"changes its node ID", "inspect", defects{node: func(n *lease.Node) { n.ID = lease.NewID() }}},
	}
	for _, test := range tests {
		t.Run(test.store, func(t *testing.T) {
			const seed = 11
			if found := runSuite(t, seed, test.by, opener(newFakeStore(test.b))); len(found) == 0 {
				t.Errorf("no test case in %s.go detected the defect (seed %d)", test.by, seed)
			}
		})
	}
}

// A turn identifies a ticket of one lock. In virtual time, many locks issue the same ticket.
type turn struct {
	q      *lease.Queue
	ticket uint64
}
