package zkstore

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// The first ping after a stall is sent half a tick later, and counts once it is a tick old. Until
// then, a session without spare time shortens new leases. The torture's count of needless losses
// relies on that limit.
func TestLeasesAreBackdatedForOneAndAHalfTicksAfterStall(t *testing.T) {
	const (
		serverTick = time.Second
		ttl        = time.Second
		stall      = 1800 * time.Millisecond
		step       = 10 * time.Millisecond
	)
	for _, c := range []struct {
		name         string
		timeout      time.Duration
		backdatedFor time.Duration
		expiresEarly bool // a lease ends although the server responds, and no renewal can extend it
	}{
		{"shortest session", ttl + 2*serverTick, serverTick * 3 / 2, true},
		{"long session", 10 * time.Second, 0, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := stallingServer{stallAt: time.Now().Add(5 * serverTick), stall: stall}
				s := server.startSession(t, Options{Root: "/locks", Tick: serverTick, Session: c.timeout})
				time.Sleep(time.Until(server.stallAt.Add(stall)))

				var backdatedFor time.Duration
				var expiresEarly bool
				for since := time.Duration(0); since < 5*serverTick; since += step {
					synctest.Wait()
					now := elapsed.Now()
					st := s.trust.acknowledged(now).date(lease.Standing{Lease: ttl})
					if st.Asked < now {
						backdatedFor = since + step
					}
					if since > ttl && st.Asked.Add(ttl) <= now {
						expiresEarly = true
					}
					time.Sleep(step)
				}
				if backdatedFor != c.backdatedFor {
					t.Errorf("leases were backdated for %v after the stall, want %v", backdatedFor, c.backdatedFor)
				}
				if expiresEarly != c.expiresEarly {
					t.Errorf("a lease expired more than a TTL after the stall: %v, want %v", expiresEarly, c.expiresEarly)
				}
			})
		})
	}
}

// A stallingServer responds to each request that its node does not exist. During one stall, it
// delays its responses.
type stallingServer struct {
	stallAt time.Time
	stall   time.Duration
}

// startSession returns a session that pings the server through a pipe until the test ends.
func (f stallingServer) startSession(t *testing.T, o Options) *session {
	dial := func(string, string, time.Duration) (net.Conn, error) {
		client, server := net.Pipe()
		go f.serve(server)
		return client, nil
	}
	conn, _, err := zk.Connect([]string{"127.0.0.1"}, o.Session, zk.WithDialer(dial), zk.WithLogger(discardLogger{}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)

	s := &session{o: o, conn: conn, trust: trustTracker{tick: o.Tick}}
	s.ctx, s.end = context.WithCancel(t.Context())
	s.password.Store(new(""))
	s.trust.connected(elapsed.Now(), o.Session)
	go s.keepAlive()
	return s
}

func (f stallingServer) serve(conn net.Conn) {
	defer conn.Close()
	const codeNoNode = -101
	type handshake struct {
		Version, TimeoutMillis int32
		Session                int64
		PasswordLength         int32
	}
	type header struct {
		Request     [4]byte
		Transaction int64
		Code        int32
	}
	for first := true; ; first = false {
		var size int32
		if binary.Read(conn, binary.BigEndian, &size) != nil {
			return
		}
		request := make([]byte, size)
		if _, err := io.ReadFull(conn, request); err != nil {
			return
		}
		if !time.Now().Before(f.stallAt) {
			time.Sleep(time.Until(f.stallAt.Add(f.stall)))
		}
		var response any = header{Request: [4]byte(request), Code: codeNoNode}
		if first {
			// The long timeout keeps the client from reconnecting during the stall.
			response = handshake{TimeoutMillis: int32(time.Hour.Milliseconds()), Session: 1}
		}
		for _, part := range []any{int32(binary.Size(response)), response} {
			if binary.Write(conn, binary.BigEndian, part) != nil {
				return
			}
		}
	}
}
