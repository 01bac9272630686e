package zkstore

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/hangup"
	"github.com/redlatch/redlatch/lease"
)

const (
	lookupTimeout = 3 * time.Second

	// minSilence is the shortest time without a response after which the client leaves a server. It is
	// short enough for a release to succeed on the next one.
	minSilence = 3 * time.Second
)

// A dialer chooses servers and connects to them. Unlike the client's default [zk.HostProvider], it
// keeps host names, so it can verify certificates against them and follow DNS changes.
type dialer struct {
	sess *session

	// Only the client's connection loop uses these.
	servers   []string
	current   int                 // index in servers
	tried     int                 // servers tried in this round
	remaining []string            // IP addresses of the current server that are yet to be tried
	resolved  map[string][]string // the last successful lookup of each host

	mu       sync.Mutex
	failures map[string]dialFailure // by server, since the last successful handshake
}

type dialFailure struct {
	err     error
	reached bool // the server accepted the TCP connection
}

// Init implements [zk.HostProvider]. The client has already shuffled the servers.
func (d *dialer) Init(servers []string) error {
	d.servers = servers
	d.resolved = make(map[string][]string)
	d.failures = make(map[string]dialFailure)
	return nil
}

// Len implements [zk.HostProvider].
func (d *dialer) Len() int { return len(d.servers) }

// Next implements [zk.HostProvider]. It returns a server once for each of its addresses. Before a
// new round, the client fails its queued requests and pauses.
func (d *dialer) Next() (server string, newRound bool) {
	if len(d.remaining) == 0 {
		d.current = (d.current + 1) % len(d.servers)
		newRound = d.tried == len(d.servers)
		if newRound {
			d.tried = 0
		}
		d.tried++
	}
	return d.servers[d.current], newRound
}

// Connected implements [zk.HostProvider].
func (d *dialer) Connected() {
	d.tried = 0 // a lost connection says nothing about its server, so the next round includes it
	d.mu.Lock()
	defer d.mu.Unlock()

	clear(d.failures)
}

// dial connects to the next address of server.
func (d *dialer) dial(network, server string, timeout time.Duration) (net.Conn, error) {
	if d.sess.ctx.Err() != nil {
		d.remaining = nil
		return nil, errSessionEnded
	}
	first := len(d.remaining) == 0
	fail := func(err error, reached bool) error {
		d.recordFailure(server, dialFailure{err, reached}, first)
		return err
	}
	host, address, err := d.nextAddress(server)
	if err != nil {
		return nil, fail(err, false)
	}
	config, err := d.sess.loadCredentials()
	if err != nil {
		return nil, fail(err, false)
	}
	conn, err := d.sess.store.dial(network, address, timeout)
	if hangup.Conn(err) { // the server accepted the connection, and closed it before dial returned
		return nil, fail(handshakeError("TCP", server, err), true)
	}
	if err != nil {
		return nil, fail(err, false)
	}
	// Keep this short even with one server: while starting, it can accept a connection and never respond.
	timeout = min(max(d.sess.o.Session/10, time.Second), 5*time.Second)
	if config != nil {
		conn, err = startTLS(d.sess.ctx, conn, host, config, timeout)
		if err != nil {
			return nil, fail(handshakeError("TLS", server, err), true)
		}
	}
	return &handshakeConn{
		Conn: conn, sess: d.sess, began: elapsed.Now(), timeout: timeout,
		fail: func(err error) error { return fail(handshakeError("session", server, err), true) },
	}, nil
}

// nextAddress resolves server when its addresses are used up. During a DNS outage it reuses the
// previous result.
func (d *dialer) nextAddress(server string) (host, address string, err error) {
	host, port, err := net.SplitHostPort(server)
	if err != nil {
		return "", "", err
	}
	if len(d.remaining) == 0 {
		ctx, cancel := context.WithTimeout(d.sess.ctx, lookupTimeout)
		defer cancel()
		ips, err := d.sess.store.lookup(ctx, host)
		if err == nil {
			rand.Shuffle(len(ips), func(i, j int) { ips[i], ips[j] = ips[j], ips[i] })
			d.resolved[host] = ips
		}
		d.remaining = d.resolved[host]
		if len(d.remaining) == 0 {
			return "", "", cmp.Or(err, fmt.Errorf("host %s has no address", host))
		}
	}
	address, d.remaining = net.JoinHostPort(d.remaining[0], port), d.remaining[1:]
	return host, address, nil
}

// recordFailure keeps the most informative error among the addresses of a server, so that an
// unreachable IPv6 address does not hide a bad certificate on IPv4.
func (d *dialer) recordFailure(server string, f dialFailure, firstAddress bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if firstAddress || f.reached || !d.failures[server].reached {
		d.failures[server] = f
	}
}

// lastErrors returns why each server could not be used. It is empty while the client is connected.
func (d *dialer) lastErrors() []error {
	d.mu.Lock()
	defer d.mu.Unlock()

	var errs []error
	for _, server := range slices.Sorted(maps.Keys(d.failures)) {
		errs = append(errs, d.failures[server].err)
	}
	return errs
}

func startTLS(ctx context.Context, conn net.Conn, host string, config *tls.Config, timeout time.Duration) (net.Conn, error) {
	config = config.Clone()
	config.ServerName = cmp.Or(config.ServerName, host)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	client := tls.Client(conn, config)
	if err := client.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, err
	}
	return client, nil
}

// handshakeError adds the likely causes if the server closed the connection, which is its only way
// to reject a client.
func handshakeError(stage, server string, err error) error {
	if hangup.Conn(err) {
		return fmt.Errorf("%s closed the connection during the %s handshake (%w): this host may have reached "+
			"maxClientCnxns (60 by default), the server may have no quorum, or the TLS settings may not match", server, stage, err)
	}
	return fmt.Errorf("%s handshake with %s: %w", stage, server, err)
}

// A handshakeConn reads the granted session timeout from the server's first response, because the
// client does not expose it. It also limits the wait for that response, which would otherwise last
// almost seven session timeouts.
//
// Afterwards, it fails when the server is silent despite the session's pings. The client itself
// would wait for two thirds of the session timeout, by which time the leases have ended.
type handshakeConn struct {
	net.Conn
	sess    *session
	began   lease.Instant
	timeout time.Duration
	fail    func(error) error
	header  []byte

	deadline time.Time // the client's, for reads after the handshake
}

// The response begins with its length, the protocol version and the session timeout.
const (
	fieldSize     = 4
	timeoutOffset = 2 * fieldSize
	headerSize    = 3 * fieldSize
)

func (c *handshakeConn) SetReadDeadline(t time.Time) error {
	if len(c.header) < headerSize {
		t = time.Now().Add(c.timeout)
	}
	c.deadline = t
	return c.Conn.SetReadDeadline(t)
}

func (c *handshakeConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err != nil && len(c.header) < headerSize {
		err = c.fail(err)
	}
	return n, err
}

// readOrClose reads after the handshake. An error closes the connection, because the client does not
// reconnect while a write is blocked.
func (c *handshakeConn) readOrClose(p []byte) (int, error) {
	deadline := time.Now().Add(c.sess.store.silence)
	if !c.deadline.IsZero() && c.deadline.Before(deadline) {
		deadline = c.deadline
	}
	_ = c.Conn.SetReadDeadline(deadline) // if the connection is closed, Read reports it
	n, err := c.Conn.Read(p)
	if err != nil {
		c.Close()
	}
	return n, err
}

func (c *handshakeConn) Read(p []byte) (int, error) {
	if len(c.header) >= headerSize {
		return c.readOrClose(p)
	}
	n, err := c.Conn.Read(p)
	c.header = append(c.header, p[:n]...)
	switch {
	case len(c.header) >= fieldSize && binary.BigEndian.Uint32(c.header) > maxRequest:
		// The client would allocate a buffer of this length.
		return 0, c.fail(errors.New("not a ZooKeeper response: check the port and the TLS settings"))
	case len(c.header) >= headerSize:
		granted := time.Duration(binary.BigEndian.Uint32(c.header[timeoutOffset:])) * time.Millisecond
		if granted == 0 { // the session has expired
			c.sess.end()
			return 0, errSessionEnded
		}
		c.sess.trust.connected(c.began, granted)
	case err != nil:
		err = c.fail(err)
	}
	return n, err
}
