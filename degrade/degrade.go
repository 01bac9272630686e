// Package degrade goes on without the primary store when that does not answer: then a lock
// excludes on this host only, by a store that is here, and says so.
//
// It is for work that is better done twice, on two hosts, than not at all. Where that is
// not so, let the lock fail (the default of redlatch.Config.OnUnavailable) or wait.
//
// # How
//
// Each claim takes the local lock first, and holds it for as long as it holds anything.
// With it, and only then, it asks the primary. So whatever the primary does, goes away or
// comes back, two processes of one host never hold one name: that is the local store's
// doing, and nobody else's.
//
//   - The primary says yes: the hold is whole, and is kept and lost as one of the primary.
//   - It says that somebody has the name: so it is, and the claim waits or is refused.
//   - It does not answer in [Options.Patience]: the claim holds on this host only.
//     redlatch.Held.Degraded says why. A primary that refuses (a wrong password, another
//     format) is no primary that is away: that stays an error.
//
// A primary that is away is asked by one call in a while, and the others do not wait for it.
//
// # When the primary comes back
//
// With each renewal a degraded hold asks the primary for the name too, which delays neither
// this renewal nor another one. Where it is free there, the hold is whole from then on;
// Degraded stays, for the time before is past mending. Where somebody else has it, the
// degraded hold is lost, to that one: two are at work since that one began, and for no longer
// than until the answer to this question. See decisions/0018.
//
// A hold that was whole when the primary went is not degraded: others on other hosts may
// wait for it to end, and it ends when its lease does.
//
// # Fences
//
// Both stores draw fences from clocks, and each grant raises the local one to what the
// primary gave: on one host they grow, through both. Between hosts they do as long as the
// hosts' clocks agree better than the holds are apart.
package degrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/vote"
	"github.com/redlatch/redlatch/lease"
)

// Options say how long to wait. The zero value is the default.
type Options struct {
	Patience time.Duration // with the primary, for an acquire; default: 1 s
}

// Store is a [driver.Store] made of two.
type Store struct {
	driver.Notices

	primary, local driver.Store
	o              Options

	ctx  context.Context // ends with Close
	stop context.CancelFunc
	work sync.WaitGroup

	mu      sync.Mutex
	closed  bool
	breaker vote.Breaker
	last    error // why the primary did not answer when it was last asked
	claims  map[place]*claim
}

// place names a claim.
type place struct{ name, id string }

// claim is one that was joined here and has not left. Its fields are Store.mu's, but for
// turn.
type claim struct {
	turn chan struct{} // capacity 1: one question at a time

	c       lease.Claim
	here    uint64             // its ticket in the local store
	hereRev uint64             // and the Rev of the last answer there
	there   uint64             // and in the primary; 0: it holds nothing there
	ticket  uint64             // what it is known by: the first of the two that granted it
	why     error              // not nil: it holds on this host only, or did
	sent    bool               // something may be on its way to the primary, or there
	until   lease.Instant      // of what was sent
	waiting bool               // holds here, and waits for the primary
	adopted bool               // another process has begun it: whether the primary has it is to be seen
	reaches context.CancelFunc // it asks the primary in the background; nil: it does not
	lost    *lease.Standing    // that has found somebody else there
	last    lease.Standing
	ends    lease.Instant // its lease is over then at the latest; 0: not known yet
}

var _ driver.Store = (*Store)(nil)

// New returns a Store that prefers the primary. The local one must exclude all processes of
// the host: local files. Both are closed with it.
func New(primary, local driver.Store, o Options) (*Store, error) {
	if driver.Missing(primary) || driver.Missing(local) {
		return nil, errors.New("a store is nil; check the error of the call that opened it")
	}
	p, l := primary.Features(), local.Features()
	switch {
	case l.ProcessOnly && !p.ProcessOnly:
		return nil, errors.New("the local store excludes one process only; give one for the whole host, such as files")
	case !slices.Contains(p.Modes, lease.Exclusive) || !slices.Contains(l.Modes, lease.Exclusive):
		return nil, errors.New("both stores must have exclusive locks")
	case o.Patience < 0:
		return nil, fmt.Errorf("a patience of %v is negative; 0 is the default", o.Patience)
	case o.Patience == 0:
		o.Patience = time.Second
	}
	s := &Store{primary: primary, local: local, o: o, claims: make(map[place]*claim)}
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s, nil
}

// Features implements [driver.Store]: exclusive locks, and what both can do beside. HostOnly is the primary's: that it
// comes to that is what Degraded says.
func (s *Store) Features() driver.Features {
	p, l := s.primary.Features(), s.local.Features()
	return driver.Features{
		Fence: p.Fence && l.Fence, Seal: p.Seal && l.Seal, Modes: []lease.Mode{lease.Exclusive},
		WaitersExpire: l.WaitersExpire, HostOnly: p.HostOnly, ProcessOnly: p.ProcessOnly, ProcessBound: p.ProcessBound, LeasesRestart: p.LeasesRestart, MinTTL: max(p.MinTTL, l.MinTTL),
	}
}

// Notify implements [driver.Store].
func (s *Store) Notify(f func(driver.Notice)) (stop func()) {
	first, second, own := s.primary.Notify(f), s.local.Notify(f), s.Notices.Notify(f)
	return func() { first(); second(); own() }
}

// Inspect implements [driver.Store]: what the primary says, with those who hold on this host
// only; or that alone, where the primary does not answer.
func (s *Store) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	here, err := s.local.Inspect(ctx, name)
	if err != nil {
		return lease.Queue{}, err
	}
	q, err := ask(s, ctx, s.patience(ctx), func(ctx context.Context) (lease.Queue, error) { return s.primary.Inspect(ctx, name) })
	if errors.Is(err, errAway) {
		q, err = lease.Queue{Now: here.Now, Last: here.Last}, nil
		q.SetSeal(here.Seal())
	}
	if err != nil {
		return lease.Queue{}, err
	}
	q.Claims = slices.DeleteFunc(q.Claims, func(e lease.Entry) bool { return !e.Held() })
	for _, e := range here.Holders() {
		there := slices.ContainsFunc(q.Claims, func(o lease.Entry) bool { return o.ID == e.ID })
		known, waits := s.knownBy(name, e.ID)
		if known != 0 {
			e.Ticket = known
		}
		if !there && !waits {
			q.Claims = append(q.Claims, e)
		}
	}
	return q, nil
}

// knownBy is the ticket by which this process knows a claim that holds here; 0: by none. waits
// says that it holds here only to wait for the primary.
func (s *Store) knownBy(name, id string) (ticket uint64, waits bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	k := s.claims[place{name, id}]
	if k == nil {
		return 0, false
	}
	return k.ticket, k.waiting
}

// Names implements [driver.Store].
func (s *Store) Names(ctx context.Context, prefix string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		seen := make(map[string]bool)
		for _, store := range []driver.Store{s.primary, s.local} {
			for name, err := range store.Names(ctx, prefix) {
				if err == nil && seen[name] {
					continue
				}
				seen[name] = true
				if !yield(name, err) {
					return
				}
			}
		}
	}
}

// Node implements [driver.Store].
func (s *Store) Node(context.Context) (lease.Node, error) {
	return lease.Node{}, &driver.Fault{Kind: driver.Refused, Err: errNoVote}
}

var errNoVote = errors.New("a store that goes on without its primary has no vote in a quorum; give the quorum the primary")

// Close implements [driver.Store].
func (s *Store) Close() error {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.stop()
	s.work.Wait()
	return errors.Join(s.primary.Close(), s.local.Close())
}

// errAway is the error of a primary that does not answer, or was not asked because it has
// not for a while.
var errAway = errors.New("the primary store is away")

// patience is for how long the primary may be asked, where ctx may end before that: what comes after
// it takes its time too.
func (s *Store) patience(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(s.o.Patience, time.Until(deadline)*3/4)
	}
	return s.o.Patience
}

// ask calls f, unless the primary has not answered for a while. An error is errAway, or one that
// the primary stands by, or the end of ctx, which says nothing about the primary.
func ask[T any](s *Store, ctx context.Context, patience time.Duration, f func(ctx context.Context) (T, error)) (T, error) {
	var none T
	now := elapsed.Now()
	s.mu.Lock()
	allowed, silent, last := s.breaker.Allow(now), s.breaker.Silent(now), s.last
	s.mu.Unlock()
	if !allowed {
		return none, fmt.Errorf("%w, it has not answered for %v: %w", errAway, silent.Round(time.Millisecond), last)
	}
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	answer, err := f(limited)
	away := err != nil && unavailable(err)
	if away && over(ctx) {
		return none, &driver.Fault{Kind: driver.Unavailable, Err: cmp.Or(ctx.Err(), context.DeadlineExceeded)}
	}
	s.mu.Lock()
	s.breaker.Report(elapsed.Now(), !away)
	if away {
		s.last = err
	}
	s.mu.Unlock()
	if away {
		return none, fmt.Errorf("%w: %w", errAway, err)
	}
	return answer, err
}

// over reports that ctx is. A connection with the same deadline may give up a moment before.
func over(ctx context.Context) bool {
	end, has := ctx.Deadline()
	return ctx.Err() != nil || has && !time.Now().Before(end)
}

func unavailable(err error) bool {
	var f *driver.Fault
	return !errors.As(err, &f) && !errors.Is(err, lease.ErrQueueFull) || f != nil && f.Kind == driver.Unavailable // mutant: refusal-is-no-outage
}
