package zkstore

import (
	"net"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

func seconds(s float64) lease.Instant { return lease.Instant(s * float64(time.Second)) }

func TestLeaseIsBackdatedToWhatLeaderKnows(t *testing.T) {
	for _, c := range []struct {
		name      string
		handshake float64
		pings     [][2]float64 // sent and received
		ttl       time.Duration
		want      float64 // for a write sent at 100s
	}{
		{"new connection", 99.5, nil, 30 * time.Second, 100},
		{"regular pings", 10, [][2]float64{{97.5, 97.6}, {98.5, 98.6}}, 30 * time.Second, 100},
		{"last ping is too recent", 10, [][2]float64{{93, 93}, {99.9, 99.9}}, 30 * time.Second, 97},
		{"last ping was delayed", 10, [][2]float64{{80, 80}, {97, 99.9}}, 30 * time.Second, 84},
		{"process paused", 10, [][2]float64{{82, 82}}, 30 * time.Second, 86},
		{"short lease still fits", 10, [][2]float64{{82, 82}}, 3 * time.Second, 100},
	} {
		trust := trustTracker{tick: 2 * time.Second}
		trust.connected(seconds(c.handshake), 34*time.Second)
		for _, ping := range c.pings {
			trust.pinged(roundTrip{seconds(ping[0]), seconds(ping[1])})
		}
		if st := trust.acknowledged(seconds(100)).date(lease.Standing{Lease: c.ttl}); st.Asked != seconds(c.want) {
			t.Errorf("%s: the lease starts at %vs, want %vs", c.name, time.Duration(st.Asked).Seconds(), c.want)
		}
	}
}

func TestAbandonedSessionGainsNoTrust(t *testing.T) {
	trust := trustTracker{tick: 2 * time.Second}
	trust.connected(seconds(10), 34*time.Second)
	expires := trust.acknowledged(seconds(11)).expires
	if trust.abandonIfStale(expires) || !trust.abandonIfStale(expires+1) {
		t.Fatal("the session must be abandoned exactly when its trust has ended")
	}
	trust.connected(seconds(45), 34*time.Second)
	if late := trust.acknowledged(seconds(46)).expires; late != expires {
		t.Errorf("a late response extended trust by %v", late.Sub(expires))
	}
}

// Pings stop, as they do while a process is paused, but writes succeed.
//
// Hazard: A ZooKeeper session expires before the lease.
// Safeguard: A lease ends within a session of the last contact known to the leader.
func TestNoLeaseOutlastsLastKnownContact(t *testing.T) {
	f := newFixture(t)
	f.Session = longTTL + 2*tick
	s, first, second := f.open(), claim(longTTL), claim(longTTL)
	intercept(s, func(_ net.Conn, packet []byte) bool { return opcode(packet) != opcodeExists })
	lockAndUnlock(t, s)
	limit := elapsed.Now().Add(f.Session)
	time.Sleep(3 * tick) // the pause

	joined := mustJoin(t, s, first, lease.Held)
	results := map[string]lease.Standing{"Join": joined}
	results["repeated Join"] = mustJoin(t, s, first, lease.Held)
	results["Renew"] = renew(testContext(t), s, first, joined).Standing
	queued := mustJoin(t, s, second, lease.Waiting)
	mustLeave(t, s, first, lease.Held)
	results["Wait"] = awaitLock(t, s, second, queued)
	for op, st := range results {
		if excess := st.Asked.Add(st.Lease).Sub(limit); st.State != lease.Held || excess > 0 {
			t.Errorf("%s: %v, with a lease that outlasts the session by %v", op, st.State, excess)
		}
	}
}

func TestResumedLeaseIsLimitedByNewSession(t *testing.T) {
	f := newFixture(t)
	c := claim(longTTL)
	held := mustJoin(t, f.open(), c, lease.Held)
	f.Session, c.TTL = longTTL/2, longTTL/4
	if out := renew(testContext(t), f.open(), c, held); out.State != lease.Held || out.Lease > f.Session {
		t.Errorf("Renew = %v for %v, %v; want held for less than %v", out.State, out.Lease, out.Err, f.Session)
	}
}
