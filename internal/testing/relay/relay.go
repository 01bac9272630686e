// Package relay is a TCP proxy that injects network faults between a Redis client and its server.
// It parses RESP, so a test can delay or drop a specific request or reply. For server faults, see
// package servertest.
//
// The relay does not support TLS. Except on subscriber connections, it expects one reply per
// request, which rules out MONITOR, CLIENT REPLY and replication.
package relay

import (
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// A Direction selects requests, replies or both.
type Direction int

const (
	Requests Direction = 1 << iota // from client to server
	Replies                        // from server to client, including pub/sub messages

	Both = Requests | Replies
)

// A Match selects a request by its arguments. It runs with the relay locked and must not call the
// relay.
type Match func(args []string) bool

// Command matches a command by name, ignoring case.
func Command(name string) Match {
	return func(args []string) bool { return strings.EqualFold(args[0], name) }
}

// A Relay forwards connections to one server. It is safe for concurrent use.
type Relay struct {
	upstream string
	listener net.Listener
	report   func(error)
	running  sync.WaitGroup

	mu           sync.Mutex
	closed       bool
	refuse       bool
	blackhole    bool
	dropMessages bool
	frozen       Direction
	delay        map[Direction]time.Duration
	traps        []*Trap // not yet triggered
	stalled      Match   // nil unless Stall was called
	links        map[*link]struct{}
	connections  int
	requests     map[string]int
}

// Start starts a relay that runs until the test ends. upstream is a host:port or a socket path.
// Invalid RESP fails the test.
func Start(t testing.TB, upstream string) *Relay {
	t.Helper()
	r, err := New(upstream, func(err error) { t.Errorf("relay to %s: %v", upstream, err) })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)
	return r
}

// New starts a relay that runs until Close. On invalid RESP it calls report and resets the
// connection.
func New(upstream string, report func(error)) (*Relay, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	r := &Relay{
		upstream: upstream,
		listener: l,
		report:   report,
		delay:    make(map[Direction]time.Duration),
		links:    make(map[*link]struct{}),
		requests: make(map[string]int),
	}
	r.running.Go(r.accept)
	return r, nil
}

// Addr is the host:port that clients connect to.
func (r *Relay) Addr() string { return r.listener.Addr().String() }

// Close resets all connections and waits for the relay's goroutines to exit.
func (r *Relay) Close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.listener.Close()
	r.Cut()
	r.running.Wait()
}

// Hold delays the next matching request, and later ones on its connection, until the trap is
// released. The request then reaches the server even if the client has disconnected.
func (r *Relay) Hold(match Match) *Trap { return r.set(hold, match) }

// Stall holds every matching request, and later ones on its connection, indefinitely. This is how a
// sharding proxy appears while one of its shards hangs.
func (r *Relay) Stall(match Match) {
	r.change(func() { r.stalled = match })
}

// DropReply forwards the next matching request and drops its reply, to test client timeouts. The
// connection stays open and later replies are delivered.
func (r *Relay) DropReply(match Match) *Trap { return r.set(dropReply, match) }

// CutReply forwards the next matching request and resets the connection instead of replying.
func (r *Relay) CutReply(match Match) *Trap { return r.set(cutReply, match) }

// Freeze buffers all traffic in direction d, including closes, until Thaw. New connections are
// still accepted.
func (r *Relay) Freeze(d Direction) {
	r.change(func() { r.frozen |= d })
}

// Thaw ends every Freeze and delivers the buffered traffic in order.
func (r *Relay) Thaw() {
	r.change(func() { r.frozen = 0 })
}

// Delay sets the latency of subsequent traffic in direction d. It does not limit throughput: a
// pipeline is delayed only once.
func (r *Relay) Delay(d Direction, by time.Duration) {
	r.change(func() {
		for _, direction := range []Direction{Requests, Replies} {
			if d&direction != 0 {
				r.delay[direction] = by
			}
		}
	})
}

// DropMessages sets whether pub/sub messages are dropped, which simulates a silently broken
// subscription.
func (r *Relay) DropMessages(on bool) {
	r.change(func() { r.dropMessages = on })
}

// Refuse sets whether new connections are reset immediately, as by a proxy without a backend. The
// port stays open so that no other process can bind it.
func (r *Relay) Refuse(on bool) {
	r.change(func() { r.refuse = on })
}

// Blackhole sets whether new connections are accepted and ignored. They stay unresponsive until
// Cut.
func (r *Relay) Blackhole(on bool) {
	r.change(func() { r.blackhole = on })
}

// Cut resets all connections and discards all traffic in flight, including held and frozen traffic.
func (r *Relay) Cut() {
	r.mu.Lock()
	links := slices.Collect(maps.Keys(r.links))
	r.mu.Unlock()
	for _, l := range links {
		l.cut()
	}
}

// Connections returns the total number of connections, including refused ones.
func (r *Relay) Connections() int {
	r.mu.Lock()
	defer r.mu.Unlock()

	return r.connections
}

// Open returns the number of open connections.
func (r *Relay) Open() int {
	r.mu.Lock()
	defer r.mu.Unlock()

	return len(r.links)
}

// Requests counts the requests that clients have sent so far, by command in upper case.
func (r *Relay) Requests() map[string]int {
	r.mu.Lock()
	defer r.mu.Unlock()

	return maps.Clone(r.requests)
}

func (r *Relay) set(what action, match Match) *Trap {
	trap := &Trap{relay: r, match: match, action: what, caught: make(chan struct{})}
	r.change(func() { r.traps = append(r.traps, trap) })
	return trap
}

// change updates the fault rules and wakes all writers.
func (r *Relay) change(rule func()) {
	r.mu.Lock()
	defer r.mu.Unlock()

	rule()
	for l := range r.links {
		l.wake()
	}
}

func (r *Relay) accept() {
	for {
		client, err := r.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			r.report(err)
			return
		}
		r.open(client.(*net.TCPConn))
	}
}

func (r *Relay) open(client *net.TCPConn) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.connections++
	if r.refuse || r.closed {
		reset(client)
		return
	}
	l := newLink(r, client)
	r.links[l] = struct{}{}
	if r.blackhole {
		r.running.Go(l.discard)
		return
	}
	r.running.Go(l.run)
}

func (r *Relay) remove(l *link) {
	r.mu.Lock()
	defer r.mu.Unlock()

	delete(r.links, l)
}
