// Package zkstore keeps locks in a ZooKeeper ensemble.
//
// A lock belongs to the session of its process. The servers end the session when they have not heard of the process for [Options].Session,
// and its locks are free then. So a lock cannot outlive its process for longer. Another process can take it up with Resume until then.
//
// Each name is one node, which has the whole queue. A change is one transaction: it compares the node's version, so that a server that lags
// behind misleads no client, and tells the next claim in line.
//
// # Trust
//
// Followers answer reads also when they have lost the leader, and a leader that was frozen ends sessions as soon as it wakes. So only a write
// that a majority has acknowledged counts as a renewal. A follower may be late to tell the leader that it has heard of a process: therefore
// no lock can have a TTL that is longer than the session less two Ticks.
package zkstore

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"path"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

// Options of a Store. The zero value is the default.
type Options struct {
	// Root is the node below which all is kept; default /redlatch. Programs that share locks share it.
	Root string

	// Session is how long the servers keep the locks of a process that they do not hear of; default 34 s. The longest TTL of a lock is
	// two Ticks less. Servers allow 2 to 20 ticks, and give less if more is asked for.
	Session time.Duration

	// Tick is the tickTime of the servers; default 2 s.
	Tick time.Duration

	// User and Password are for the digest scheme. With them the nodes are for that user alone.
	User, Password string

	// TLS, if not nil, is for servers with a secureClientPort.
	TLS *tls.Config

	// Credentials, if not nil, replaces Password and TLS. It is called for each connection attempt.
	Credentials CredentialSource
}

// A CredentialSource provides secrets that may be rotated while a Store is open.
type CredentialSource interface {
	// Credentials returns the password of [Options].User and the TLS configuration, which is nil
	// for plaintext. An error fails the connection attempt.
	Credentials() (password string, config *tls.Config, err error)
}

const minTTL = 10 * time.Millisecond

// Store is a [driver.Store] with a session of its own.
type Store struct {
	driver.Notices

	servers []string
	o       Options
	dial    func(network, address string, limit time.Duration) (net.Conn, error)
	waiting waitlist.List
	turns   [64]chan struct{} // this process's steps of names, one after the other: they would only undo each other's

	mu        sync.Mutex
	link      *link // nil: not connected yet
	self      life
	calls     []lease.Instant // when the last calls were sent that a server has answered; see callOften
	peers     map[string]bool // other Stores: dead, or alive as long as their watch says nothing
	own       map[claimKey]*ownClaim
	idle      map[string]lease.Instant // names that were left free here, and since when
	written   map[string]written       // by name: how this Store left the node
	kick      chan struct{}            // capacity 1: a claim ends earlier than was thought
	keeping   bool                     // housekeeping runs
	closed    bool
	ended     chan struct{} // closed when the session is given up
	endedOnce sync.Once
}

var _ driver.Store = (*Store)(nil)

// New returns a Store on the ensemble of those servers, as host:port. It does not connect.
func New(servers []string, o Options) (*Store, error) {
	if len(servers) == 0 {
		return nil, errors.New("no server; give at least one, as host:2181")
	}
	for _, s := range servers {
		if s == "" || strings.Contains(s, "/") {
			return nil, fmt.Errorf("the server %q is no host:port; a node to begin from belongs into Root", s)
		}
	}
	o.Root = cmp.Or(o.Root, defaultRoot)
	o.Session = cmp.Or(o.Session, 34*time.Second)
	o.Tick = cmp.Or(o.Tick, 2*time.Second)
	switch {
	case !strings.HasPrefix(o.Root, "/") || o.Root == "/" || path.Clean(o.Root) != o.Root || strings.ContainsFunc(o.Root, unicode.IsControl):
		return nil, fmt.Errorf("the root %q is no node; write /locks or /team/locks", o.Root)
	case o.Tick < 0 || o.Session <= 2*o.Tick:
		return nil, fmt.Errorf("a session of %v is no longer than two ticks of %v; servers allow 2 to 20 ticks", o.Session, o.Tick)
	case o.User == "" && o.Password != "":
		return nil, errors.New("a password without a user")
	case strings.Contains(o.User, ":"):
		return nil, fmt.Errorf("the user %q has a colon, which ends it in ZooKeeper's digest", o.User)
	}
	if o.Credentials != nil {
		var err error
		if o.Password, o.TLS, err = o.Credentials.Credentials(); err != nil {
			return nil, err
		}
	}
	s := &Store{
		servers: slices.Clone(servers), o: o, dial: net.DialTimeout, peers: make(map[string]bool), own: make(map[claimKey]*ownClaim),
		idle: make(map[string]lease.Instant), written: make(map[string]written), kick: make(chan struct{}, 1), ended: make(chan struct{}),
	}
	for i := range s.turns {
		s.turns[i] = make(chan struct{}, 1)
	}
	return s, nil
}

// Features implements [driver.Store].
func (s *Store) Features() driver.Features {
	return driver.Features{
		Fence: true, FIFO: true, Seal: true, Push: true, ProcessBound: true, MinTTL: minTTL,
		Modes: []lease.Mode{lease.Exclusive, lease.Shared, lease.Permit},
	}
}

var errClosed = errors.New("the store is closed")

func (s *Store) usable() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closed {
		return &driver.Fault{Kind: driver.Unavailable, Err: errClosed}
	}
	return nil
}

// takes refuses a TTL that the store cannot promise. How long a session lasts is known when there is one.
func (s *Store) takes(ctx context.Context, ttl time.Duration) error {
	if err := s.usable(); err != nil {
		return err
	}
	if ttl < minTTL {
		return &driver.Fault{Kind: driver.Refused, Err: fmt.Errorf("a TTL of %v: %v is the shortest here", ttl, minTTL)}
	}
	l, err := s.connect(ctx)
	if err == nil {
		_, err = s.live(ctx, l)
	}
	if err != nil {
		return s.fault(err)
	}
	if most := s.trust(); ttl > most {
		return &driver.Fault{Kind: driver.Refused, Err: fmt.Errorf("a TTL of %v: %v is the longest in a session of %v; ask for a longer session "+
			"(the servers' maxSessionTimeout is the limit)", ttl, most, most+2*s.o.Tick)}
	}
	return nil
}

// Close gives up the session, and with it everything that the process holds. What was joined here and not left keeps its time: until then
// the session goes on, or until the process ends.
func (s *Store) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	now := elapsed.Now()
	for _, c := range s.own {
		if c.until == lease.Never {
			c.until = now.Add(c.ttl)
		}
	}
	rest := len(s.own) > 0 && s.keeping
	s.mu.Unlock()

	s.waiting.WakeAll()
	s.nudge()
	if !rest {
		s.hangUp()
	}
	return nil
}

func (s *Store) hangUp() {
	s.endedOnce.Do(func() { close(s.ended) })
	s.mu.Lock()
	l := s.link
	s.mu.Unlock()
	if l != nil {
		l.conn.Close()
	}
}

// Status describes the ensemble as a Store sees it.
type Status struct {
	Session     time.Duration // the session timeout that the servers granted
	MaxTTL      time.Duration // the longest TTL that the Store accepts
	Initialized bool          // whether the directories under Root exist; the first lock creates them
}

// Status connects to the ensemble and reports its limits. It writes nothing.
func (s *Store) Status(ctx context.Context) (Status, error) {
	l, err := s.connect(ctx)
	if err != nil {
		return Status{}, s.fault(err)
	}
	exists, err := bound.Call(ctx, func() (bool, error) {
		exists, _, err := l.conn.Exists(s.o.Root + wakeDir)
		return exists, err
	})
	return Status{Session: time.Duration(l.granted.Load()), MaxTTL: s.trust(), Initialized: exists}, s.fault(err)
}

var errNoVote = errors.New("a ZooKeeper ensemble decides by itself, and has no vote in a quorum")

// Node implements [driver.Store].
func (s *Store) Node(context.Context) (lease.Node, error) {
	return lease.Node{}, &driver.Fault{Kind: driver.Refused, Err: errNoVote}
}
