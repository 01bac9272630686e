package zkstore

import (
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

const (
	maxPings    = 50               // 25 ticks of history; discarding a ping can only shorten trust
	maxClockAge = 10 * time.Second // how long a sample of the servers' clock is extrapolated
)

// A proof is what the acknowledged writes of a session have established.
type proof struct {
	sent    lease.Instant // when the latest one was sent
	expires lease.Instant // the earliest time at which the session can expire
}

// date sets the start of st's lease: the send time of the write, or earlier if the lease would
// otherwise outlast the session.
func (p proof) date(st lease.Standing) lease.Standing {
	return waitlist.Dated(st, min(p.sent, p.expires.Add(-st.Lease)))
}

// A trustTracker computes how long a session is certain to last. See the package comment.
type trustTracker struct {
	tick time.Duration

	mu        sync.Mutex
	timeout   time.Duration // granted by the servers; 0 before the first handshake
	handshake lease.Instant // start of the last handshake, which the leader itself validates
	pings     []roundTrip
	proof     proof
	abandoned bool
}

type roundTrip struct{ sent, received lease.Instant }

// connected records a successful handshake.
func (t *trustTracker) connected(began lease.Instant, timeout time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.handshake, t.timeout = began, timeout
}

// pinged records a request to which a server responded.
func (t *trustTracker) pinged(ping roundTrip) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.pings = append(t.pings[max(0, len(t.pings)-maxPings):], ping)
}

// acknowledged records a committed write and returns what that write proves.
func (t *trustTracker) acknowledged(sent lease.Instant) proof {
	t.mu.Lock()
	defer t.mu.Unlock()

	known := t.handshake
	for _, ping := range t.pings {
		// The ping may have reached the server at any time during its round trip.
		if ping.received <= sent.Add(-t.tick) {
			known = max(known, ping.sent)
		}
	}
	t.proof.sent = max(t.proof.sent, sent)
	if !t.abandoned {
		t.proof.expires = max(t.proof.expires, known.Add(t.timeout))
	}
	return proof{sent, t.proof.expires}
}

func (t *trustTracker) latest() proof {
	t.mu.Lock()
	defer t.mu.Unlock()

	return t.proof
}

func (t *trustTracker) sessionTimeout() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()

	return t.timeout
}

// abandonIfStale reports whether a whole session timeout has passed without contact. If so, all
// leases have expired, and no late response can extend them.
func (t *trustTracker) abandonIfStale(now lease.Instant) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	contact := t.handshake
	if len(t.pings) > 0 {
		contact = max(contact, t.pings[len(t.pings)-1].received)
	}
	if t.timeout > 0 && now > max(contact.Add(t.timeout), t.proof.expires) {
		t.abandoned = true
	}
	return t.abandoned
}

// A serverClock estimates the servers' time from the timestamp of a recent write and the local
// monotonic clock. The estimate lags by up to that write's round trip.
type serverClock struct {
	mu     sync.Mutex
	sample time.Time
	write  roundTrip
}

func (c *serverClock) set(sent lease.Instant, stat *zk.Stat) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if sent >= c.write.sent {
		c.sample, c.write = time.UnixMilli(stat.Mtime), roundTrip{sent, elapsed.Now()}
	}
}

// at returns the servers' time at a local instant.
func (c *serverClock) at(local lease.Instant) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()

	return c.sample.Add(local.Sub(c.write.received))
}

func (c *serverClock) sampledAfter(t lease.Instant) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	return c.write.sent > t
}
