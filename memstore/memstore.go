// Package memstore stores locks in the memory of one process. It suits tests, examples and programs
// that only coordinate their own goroutines. It supports every store feature using only the rules
// of package lease, and so is the reference for the other stores.
//
// It works with testing/synctest. A Store belongs to the bubble in which it is first used.
package memstore

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/precheck"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

// minTTL is the shortest lease. It allows for scheduling delays and the holder's drift margin of 2
// ms plus 1%.
const minTTL = 10 * time.Millisecond

// Store is an in-memory [driver.Store]. Lockers that share a Store exclude each other. The zero
// value is ready to use. A Store must not be copied.
type Store struct {
	driver.Notices

	mu      sync.Mutex
	node    string                  // empty until first use
	started time.Time               // time of first use
	names   map[string]*lease.Queue // names in use or not yet evicted
	last    uint64                  // highest ticket of any evicted name
	waiting waitlist.List
}

var _ driver.Store = (*Store)(nil)

// New returns an empty Store.
func New() *Store { return new(Store) }

// Features implements [driver.Store].
func (s *Store) Features() driver.Features {
	return driver.Features{
		Fence: true, FIFO: true, Seal: true, Push: true, Votes: true, WaitersExpire: true, ProcessOnly: true,
		Modes:  []lease.Mode{lease.Exclusive, lease.Shared, lease.Permit},
		MinTTL: minTTL,
	}
}

// Join implements [driver.Store].
func (s *Store) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	start := elapsed.Now()
	if err := cmp.Or(precheck.TTL(c.TTL, minTTL), precheck.Context(ctx)); err != nil {
		return lease.Standing{}, err
	}
	var st lease.Standing
	err := s.update(name, func(q *lease.Queue, now time.Time) (err error) {
		st, err = q.Join(c, now)
		if c.Vote && err == nil {
			st.Node = s.nodeInfo(now)
		}
		return err
	})
	if err != nil {
		return lease.Standing{}, err
	}
	st.Once = true
	return waitlist.Dated(st, start), nil
}

// Renew implements [driver.Store].
func (s *Store) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	start := elapsed.Now()
	outcomes := make([]driver.Outcome, len(refs))
	for i, ref := range refs {
		if err := cmp.Or(precheck.TTL(ref.TTL, minTTL), precheck.Context(ctx)); err != nil {
			outcomes[i].Err = err
			continue
		}
		// update fails only if the function does.
		_ = s.update(ref.Name, func(q *lease.Queue, now time.Time) error {
			st := q.Renew(ref.Token.ID, ref.Token.Ticket, ref.TTL, ref.Fence, now)
			outcomes[i].Standing = waitlist.Dated(st, start)
			return nil
		})
	}
	return outcomes
}

// Leave implements [driver.Store].
func (s *Store) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	start := elapsed.Now()
	if err := precheck.Context(ctx); err != nil {
		return lease.Standing{}, err
	}
	var st lease.Standing
	_ = s.update(name, func(q *lease.Queue, now time.Time) error {
		st = q.Leave(id, ticket, seal, now)
		return nil
	})
	st.Once = true
	if st.State == lease.Held && seal.By != "" {
		s.Tell(driver.Notice{Name: name, ID: id, Seal: seal})
	}
	return waitlist.Dated(st, start), nil
}

// Inspect implements [driver.Store].
func (s *Store) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	if err := precheck.Context(ctx); err != nil {
		return lease.Queue{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	now := s.now()
	q := s.names[name]
	if q == nil {
		return lease.Queue{Now: now}, nil
	}
	q.Advance(now)
	all := lease.Queue{Now: q.Now, Last: q.Last, Claims: slices.Clone(q.Claims)}
	all.SetSeal(q.Seal())
	return all, nil
}

// Names implements [driver.Store]. The list is exact and sorted.
func (s *Store) Names(ctx context.Context, prefix string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for _, name := range s.used(prefix) {
			if err := precheck.Context(ctx); err != nil {
				yield("", err)
				return
			}
			if !yield(name, nil) {
				return
			}
		}
	}
}

func (s *Store) used(prefix string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()

	now := s.now()
	var names []string
	for name, q := range s.names {
		if !strings.HasPrefix(name, prefix) {
			continue
		}
		q.Advance(now)
		if q.Used() {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Node implements [driver.Store]. The node is not durable.
func (s *Store) Node(ctx context.Context) (lease.Node, error) {
	if err := precheck.Context(ctx); err != nil {
		return lease.Node{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	return s.nodeInfo(s.now()), nil
}

// Close implements [driver.Store]. It does nothing, so the Store remains usable.
func (s *Store) Close() error { return nil }

// now returns the wall time of first use plus the monotonic time since. Tickets follow this clock,
// and would run ahead of a wall clock that was set back.
func (s *Store) now() time.Time {
	if s.node == "" {
		s.node, s.started = lease.NewID(), time.Now()
		s.names = make(map[string]*lease.Queue)
	}
	return s.started.Add(time.Since(s.started))
}

func (s *Store) nodeInfo(now time.Time) lease.Node {
	return lease.Node{ID: s.node, Uptime: now.Sub(s.started), Clock: now}
}
