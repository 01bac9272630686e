//go:build unix

package servertest

import (
	"bytes"
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// A Link is a TCP proxy that simulates the network path to a server. It adds latency and can be
// partitioned. Unlike package relay it does not parse the traffic, so it carries any protocol.
type Link struct {
	listener net.Listener
	latency  atomic.Int64 // a time.Duration
	running  sync.WaitGroup

	mu      sync.Mutex
	targets []string // the first gets the next connection
	used    bool
	conns   context.Context // canceled to close the current connections
	cut     context.CancelFunc
	blocked chan struct{} // non-nil during a partition, and closed at its end
	remote  []string      // the client hosts that the partition affects; empty for all

	generation atomic.Int64 // the number of calls to ResetOnUse
	drops      atomic.Int64 // the number of calls to DropSilently

	applied func() bool // set by LoseResponse; guarded by mu
}

// NewLink starts a link to the target address with the given one-way latency. It runs until the
// test ends.
func NewLink(t testing.TB, target string, latency time.Duration) *Link {
	t.Helper()
	l, err := startLink("127.0.0.1:0", target)
	if err != nil {
		t.Fatal(err)
	}
	l.SetLatency(latency)
	t.Cleanup(l.close)
	return l
}

func startLink(addr, target string) (*Link, error) {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	l := &Link{listener: listener, targets: []string{target}}
	l.conns, l.cut = context.WithCancel(context.Background())
	l.running.Go(l.accept)
	return l, nil
}

// Addr returns the address to connect to.
func (l *Link) Addr() string { return l.listener.Addr().String() }

// Port returns the port of Addr.
func (l *Link) Port() int { return l.listener.Addr().(*net.TCPAddr).Port }

// SetLatency changes the one-way latency of later data.
func (l *Link) SetLatency(d time.Duration) { l.latency.Store(int64(d)) }

// Block starts a partition: connections stay open, but nothing is delivered until Unblock.
func (l *Link) Block() { l.blockFrom(nil) }

// blockFrom is like Block, but if hosts is not empty, it affects only connections from those hosts.
func (l *Link) blockFrom(hosts []string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.remote = hosts
	if l.blocked == nil {
		l.blocked = make(chan struct{})
	}
}

// Unblock ends a partition and delivers the delayed data.
func (l *Link) Unblock() {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.blocked != nil {
		close(l.blocked)
		l.blocked = nil
	}
}

// Redirect closes all connections, discarding data in flight, and sends new ones to target.
func (l *Link) Redirect(target string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.cut()
	l.targets = []string{target}
	l.conns, l.cut = context.WithCancel(context.Background())
}

// Switch sends new connections to target. Open ones stay where they are, as after a DNS change.
func (l *Link) Switch(target string) { l.Balance(target) }

// Balance sends new connections to the targets in turn, like a load balancer.
func (l *Link) Balance(targets ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.targets = slices.Clone(targets)
}

// ResetOnUse makes the link reset each open connection when its client next sends data, like a NAT
// that has forgotten it. Until then the connection looks healthy.
func (l *Link) ResetOnUse() { l.generation.Add(1) }

// DropSilently makes the link discard all later data of its open connections, like a NAT that has
// forgotten them and sends no reset. New connections work.
func (l *Link) DropSilently() { l.drops.Add(1) }

// LoseResponse makes the link lose the response to one write. Before it forwards data from the
// server, it calls applied, which must not use the link. The first time that applied returns true,
// the link closes all connections instead.
func (l *Link) LoseResponse(applied func() bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.applied = applied
}

// cutIfApplied implements LoseResponse.
func (l *Link) cutIfApplied() {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.applied != nil && l.applied() {
		l.applied = nil
		l.cut()
		l.conns, l.cut = context.WithCancel(context.Background())
	}
}

// A serverConn is the link's end of a connection to the server.
type serverConn struct {
	net.Conn
	link *Link
}

func (c serverConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.link.cutIfApplied()
	}
	return n, err
}

// A natConn is the link's end of a client's connection.
type natConn struct {
	*net.TCPConn
	link       *Link
	generation int64
}

func (c natConn) Read(p []byte) (int, error) {
	n, err := c.TCPConn.Read(p)
	if c.generation != c.link.generation.Load() {
		_ = c.SetLinger(0)
		return 0, net.ErrClosed
	}
	return n, err
}

// Used reports whether the link has accepted a connection.
func (l *Link) Used() bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	return l.used
}

func (l *Link) close() {
	l.listener.Close()
	l.mu.Lock()
	l.cut()
	l.mu.Unlock()
	l.running.Wait()
}

func (l *Link) accept() {
	for {
		client, err := l.listener.Accept()
		if err != nil {
			return
		}
		client = natConn{client.(*net.TCPConn), l, l.generation.Load()}
		l.mu.Lock()
		ctx, target := l.conns, l.targets[0]
		l.targets = append(l.targets[1:], target)
		l.used = true
		l.mu.Unlock()
		l.running.Go(func() { l.serve(ctx, client, target) })
	}
}

// A packet is data in flight.
type packet struct {
	data []byte
	due  time.Time
}

// serve forwards one connection until either side closes it or ctx ends.
func (l *Link) serve(ctx context.Context, client net.Conn, target string) {
	defer client.Close()
	host := client.RemoteAddr().(*net.TCPAddr).IP.String()
	drops := l.drops.Load()
	dropped := func() bool { return l.drops.Load() != drops }
	server, err := new(net.Dialer).DialContext(ctx, "tcp", target)
	if err != nil {
		return // tests stop servers deliberately
	}
	defer server.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	forward := func(from, to net.Conn) {
		inFlight := make(chan packet, 256)
		l.running.Go(func() { l.receive(ctx, from, inFlight) })
		l.running.Go(func() {
			l.deliver(ctx, host, inFlight, to, dropped)
			if !dropped() { // otherwise the other side does not learn of a close
				cancel()
			}
		})
	}
	forward(client, server)
	forward(serverConn{server, l}, client)
	<-ctx.Done()
}

// receive queues what it reads. The last packet may be empty, so that a close is delayed like data.
func (l *Link) receive(ctx context.Context, from net.Conn, inFlight chan<- packet) {
	defer close(inFlight)
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		select {
		case inFlight <- packet{bytes.Clone(buf[:n]), time.Now().Add(time.Duration(l.latency.Load()))}:
		case <-ctx.Done():
			return
		}
		if err != nil {
			return
		}
	}
}

func (l *Link) deliver(ctx context.Context, host string, inFlight <-chan packet, to net.Conn, dropped func() bool) {
	for p := range inFlight {
		time.Sleep(time.Until(p.due))
		if !l.awaitUnblocked(ctx, host) {
			return
		}
		if dropped() {
			continue
		}
		if _, err := to.Write(p.data); err != nil {
			return
		}
	}
}

// awaitUnblocked waits until no partition affects the client host, and reports whether ctx is still active.
func (l *Link) awaitUnblocked(ctx context.Context, host string) bool {
	l.mu.Lock()
	blocked := l.blocked
	affected := len(l.remote) == 0 || slices.Contains(l.remote, host)
	l.mu.Unlock()
	if blocked != nil && affected {
		select {
		case <-blocked:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}
