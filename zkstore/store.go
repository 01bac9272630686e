package zkstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/batch"
	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/internal/precheck"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

const (
	minTTL      = 10 * time.Millisecond
	concurrency = 32 // nodes that one Renew, Names or sweep works on at a time
)

// Store is a [driver.Store] with its own ZooKeeper session.
type Store struct {
	driver.Notices

	servers []string
	o       Options
	waiters waitlist.List
	backlog *batch.Backlog

	// Tests replace these.
	dial      zk.Dialer
	lookup    func(ctx context.Context, host string) ([]string, error)
	retention time.Duration
	silence   time.Duration // after which the client leaves a server

	mu       sync.Mutex // never held during I/O or together with another mutex
	session  *session   // nil until needed, and after it ends
	previous string     // ID of the last registered session that ended
	workers  map[string]*worker
	closed   bool
	draining bool // closed with claims left: the last worker ends the session
}

var _ driver.Store = (*Store)(nil)

// New returns a Store for the ensemble with the given servers, each as host:port. It does not
// connect. Host names are resolved again in each round of connection attempts.
func New(servers []string, o Options) (*Store, error) {
	if len(servers) == 0 {
		return nil, errors.New("no server: specify at least one, as host:2181")
	}
	for _, server := range servers {
		if server == "" || strings.Contains(server, "/") {
			return nil, fmt.Errorf("invalid server %q: use host:port, and put any path in Root", server)
		}
	}
	o.Root = cmp.Or(o.Root, defaultRoot)
	o.Session = cmp.Or(o.Session, 34*time.Second)
	o.Tick = cmp.Or(o.Tick, 2*time.Second)
	if err := o.validate(); err != nil {
		return nil, err
	}
	return &Store{
		servers:   slices.Clone(servers),
		o:         o,
		waiters:   waitlist.List{OneLooks: true},
		backlog:   batch.NewPipelinedBacklog(),
		dial:      net.DialTimeout,
		lookup:    net.DefaultResolver.LookupHost,
		retention: defaultRetention,
		silence:   max(o.Tick*3/2, minSilence), // a ping is sent every half tick
		workers:   make(map[string]*worker),
	}, nil
}

// Features implements [driver.Store].
func (s *Store) Features() driver.Features {
	return driver.Features{
		Fence: true, FIFO: true, Seal: true, Push: true, ProcessBound: true, MinTTL: minTTL,
		Modes: []lease.Mode{lease.Exclusive, lease.Shared, lease.Permit},
	}
}

// Node implements [driver.Store]. It always fails, because the Store cannot vote in a quorum.
func (s *Store) Node(context.Context) (lease.Node, error) {
	return lease.Node{}, &driver.Fault{Kind: driver.Refused, Err: errNoVote}
}

// Close closes the Store. If claims remain, the session stays open in the background until their
// leases expire or the process exits. If the Store is deleting unused nodes, Close lets it continue
// for about a second.
func (s *Store) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	sess, hasClaims := s.session, false
	for _, w := range s.workers {
		hasClaims = hasClaims || len(w.claims) > 0
		w.expireWaiters()
	}
	s.draining = hasClaims
	s.mu.Unlock()

	s.waiters.WakeAll()
	if sess == nil {
		return nil
	}
	sess.sweeper.stop()
	if !hasClaims {
		sess.close()
	}
	return nil
}

func (s *Store) checkOpen() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closed {
		return precheck.ErrClosed
	}
	return nil
}

// currentSession returns the session, and starts one if there is none.
func (s *Store) currentSession() (sess *session, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case s.session != nil:
	case s.closed:
		err = precheck.ErrClosed
	default:
		s.session, err = startSession(s, s.previous)
	}
	return s.session, err
}

// dropSession discards a session that has ended, along with its claims.
func (s *Store) dropSession(sess *session) {
	s.mu.Lock()
	if s.session != sess {
		s.mu.Unlock()
		return
	}
	s.session = nil
	if sess.registered.Load() {
		s.previous = sess.id
	}
	for _, w := range s.workers {
		clear(w.claims)
		w.schedule()
	}
	closed := s.closed
	s.mu.Unlock()

	if !closed {
		s.waiters.WakeAll()
		s.Tell(driver.Notice{}) // any hold may be lost
	}
}

// withSession calls f with an authenticated session. It calls f a second time if the first call
// failed and the session has ended or the password has changed.
func (s *Store) withSession(f func(*session) error) error {
	for retried := false; ; retried = true {
		sess, err := s.currentSession()
		if err != nil {
			return err
		}
		password := sess.password.Load()
		err = sess.authenticate()
		if err == nil {
			err = f(sess)
		}
		switch {
		case err == nil || retried:
			return err
		case sess.ctx.Err() != nil:
			s.dropSession(sess)
		case !errors.Is(err, zk.ErrNoAuth) || sess.password.Load() == password:
			return err
		}
	}
}

// call is like withSession, but returns when ctx ends. The client library takes no contexts: its
// requests block until there is a response or the connection fails.
func call[T any](ctx context.Context, s *Store, f func(*session) (T, error)) (result T, err error) {
	if err := s.checkOpen(); err != nil {
		return result, err
	}
	result, _, err = reconnecting(func() (T, error) {
		return bound.Call(ctx, func() (value T, err error) {
			err = s.withSession(func(sess *session) (err error) {
				value, err = f(sess)
				return err
			})
			return value, err
		})
	})
	return result, s.fault(err)
}

// reconnecting calls f, and repeats it once if the connection was lost.
func reconnecting[T any](f func() (T, error)) (v T, repeated bool, err error) {
	v, err = f()
	op, _ := errors.AsType[*net.OpError](err)
	if !errors.Is(err, zk.ErrConnectionClosed) && (op == nil || op.Op != "write") {
		return v, false, err
	}
	v, err = f()
	return v, true, err
}
