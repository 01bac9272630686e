//go:build unix

package relay_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// quietPeriod is how long tests wait to check that nothing happens. A short period can miss a bug
// but cannot cause a false failure.
const quietPeriod = 50 * time.Millisecond

func start(t *testing.T) (*servertest.RedisServer, *relay.Relay) {
	t.Helper()
	s := servertest.Redis(t, servertest.RedisConfig{})
	return s, relay.Start(t, s.Addr())
}

func dial(t *testing.T, r *relay.Relay) *servertest.Conn {
	t.Helper()
	c, err := servertest.Dial(r.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func send(t *testing.T, c *servertest.Conn, args ...string) {
	t.Helper()
	if err := c.Send(args...); err != nil {
		t.Fatal(err)
	}
}

func wantReply(t *testing.T, c *servertest.Conn, want any) {
	t.Helper()
	if got, err := c.Receive(servertest.Patience); fmt.Sprint(got) != fmt.Sprint(want) || err != nil {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

func wantNoReply(t *testing.T, c *servertest.Conn) {
	t.Helper()
	if got, err := c.Receive(quietPeriod); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("got %v, %v; want no reply", got, err)
	}
}

// wantClosed checks that the connection is closed, not merely unresponsive.
func wantClosed(t *testing.T, c *servertest.Conn) {
	t.Helper()
	if got, err := c.Receive(servertest.Patience); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("got %v, %v; want a closed connection", got, err)
	}
}

func caught(t *testing.T, trap *relay.Trap) {
	t.Helper()
	select {
	case <-trap.Caught():
	case <-time.After(servertest.Patience):
		t.Fatal("the trap caught nothing")
	}
}

func stored(t *testing.T, s *servertest.RedisServer, key string) any {
	t.Helper()
	got, err := s.Do("GET", key)
	if err != nil {
		t.Fatal(err)
	}
	return got
}

func TestForwardsAndCounts(t *testing.T) {
	s, r := start(t)
	big := strings.Repeat("x\r\n", 100_000)
	var clients sync.WaitGroup
	for i := range 4 {
		c := dial(t, r)
		clients.Go(func() {
			key := fmt.Sprint("k", i)
			for _, args := range [][]string{{"set", key, big}, {"GET", key}, {"GET", "none"}, {"EVAL", "return {1, {2, 'a'}}", "0"}} {
				if err := c.Send(args...); err != nil {
					t.Error(err)
				}
			}
			wantReply(t, c, "OK")
			wantReply(t, c, big)
			wantReply(t, c, nil)
			wantReply(t, c, "[1 [2 a]]")
		})
	}
	clients.Wait()
	if got := r.Requests(); got["SET"] != 4 || got["GET"] != 8 || got["EVAL"] != 4 {
		t.Errorf("requests %v", got)
	}
	if n, m := r.Connections(), r.Open(); n != 4 || m != 4 {
		t.Errorf("%d connections, %d open", n, m)
	}
	overSocket := relay.Start(t, s.Socket())
	if got, err := dial(t, overSocket).Do("GET", "k1"); got != big || err != nil {
		t.Errorf("over the socket: %d bytes, %v", len(fmt.Sprint(got)), err)
	}
}

func TestClosedConnectionsAreRemoved(t *testing.T) {
	s, r := start(t)
	c := dial(t, r)
	send(t, c, "PING")
	wantReply(t, c, "PONG")
	c.Close()
	servertest.Eventually(t, servertest.Patience, "the closed connection to be removed", func() bool { return r.Open() == 0 })
	c = dial(t, r)
	send(t, c, "PING")
	wantReply(t, c, "PONG")
	s.Kill()
	wantClosed(t, c)
	servertest.Eventually(t, servertest.Patience, "the dead server's connection to be removed", func() bool { return r.Open() == 0 })
}

func TestHoldBlocksOnlyOneConnection(t *testing.T) {
	s, r := start(t)
	join := r.Hold(func(args []string) bool { return slices.Contains(args, "join") })
	a, b := dial(t, r), dial(t, r)
	send(t, a, "SET", "before", "1")
	send(t, a, "SET", "k", "join")
	send(t, a, "SET", "after", "1")
	caught(t, join)
	wantReply(t, a, "OK")
	send(t, b, "SET", "k", "leave")
	wantReply(t, b, "OK")
	wantNoReply(t, a)
	if got := stored(t, s, "after"); got != nil {
		t.Errorf("a later request of the same connection overtook the held one")
	}
	send(t, b, "SET", "other", "join")
	wantReply(t, b, "OK") // a trap triggers only once
	join.Release()
	join.Release()
	wantReply(t, a, "OK")
	wantReply(t, a, "OK")
	if got := stored(t, s, "k"); got != "join" {
		t.Errorf("after the release the key is %v", got)
	}
}

func TestHeldRequestSurvivesDisconnect(t *testing.T) {
	s, r := start(t)
	held := r.Hold(relay.Command("set"))
	c := dial(t, r)
	send(t, c, "GET", "k")
	send(t, c, "SET", "k", "late")
	c.Close()
	caught(t, held)
	if got := stored(t, s, "k"); got != nil {
		t.Errorf("the held request was executed: %v", got)
	}
	held.Release()
	servertest.Eventually(t, servertest.Patience, "the held request to be executed", func() bool { return stored(t, s, "k") == "late" })
	servertest.Eventually(t, servertest.Patience, "the link to end", func() bool { return r.Open() == 0 })
}

func TestReleasedTrapDoesNotTrigger(t *testing.T) {
	_, r := start(t)
	r.Hold(relay.Command("PING")).Release()
	c := dial(t, r)
	send(t, c, "PING")
	wantReply(t, c, "PONG")
}

func TestDropReply(t *testing.T) {
	s, r := start(t)
	lost := r.DropReply(relay.Command("INCR"))
	c := dial(t, r)
	for _, word := range []string{"1", "2"} {
		send(t, c, "ECHO", word)
		send(t, c, "INCR", "n")
	}
	wantReply(t, c, "1")
	wantReply(t, c, "2")
	wantReply(t, c, 2)
	caught(t, lost)
	if got := stored(t, s, "n"); got != "2" {
		t.Errorf("n = %v, want 2", got)
	}
}

func TestDropReplyRESP3(t *testing.T) {
	_, r := start(t)
	c := dial(t, r)
	send(t, c, "HELLO", "3")
	if _, err := c.Receive(servertest.Patience); err != nil {
		t.Fatal(err)
	}
	send(t, c, "CLIENT", "TRACKING", "ON")
	wantReply(t, c, "OK")
	lost := r.DropReply(relay.Command("SET"))
	send(t, c, "GET", "k")
	wantReply(t, c, nil)
	send(t, c, "SET", "k", "v") // triggers an invalidation push, which is not a reply
	caught(t, lost)
	send(t, c, "DEBUG", "PROTOCOL", "attrib")
	send(t, c, "DEBUG", "PROTOCOL", "map")
	wantReply(t, c, "[invalidate [k]]")
	wantReply(t, c, "Some real reply following the attribute")
	wantReply(t, c, "[0 false 1 true 2 false]")
}

func TestCutReplyExecutesRequest(t *testing.T) {
	s, r := start(t)
	cut := r.CutReply(relay.Command("INCR"))
	c, other := dial(t, r), dial(t, r)
	send(t, c, "PING")
	send(t, c, "INCR", "n")
	wantReply(t, c, "PONG")
	wantClosed(t, c)
	caught(t, cut)
	if got := stored(t, s, "n"); got != "1" {
		t.Errorf("n is %v", got)
	}
	send(t, other, "PING")
	wantReply(t, other, "PONG")
}

func TestFreezeBuffersTraffic(t *testing.T) {
	for _, test := range []struct {
		what      string
		direction relay.Direction
		executed  bool
	}{
		{"requests", relay.Requests, false},
		{"replies", relay.Replies, true},
		{"both ways", relay.Both, false},
	} {
		t.Run(test.what, func(t *testing.T) {
			s, r := start(t)
			c := dial(t, r)
			send(t, c, "PING")
			wantReply(t, c, "PONG")
			r.Freeze(test.direction)
			send(t, c, "SET", "k", "v")
			send(t, c, "ECHO", "x")
			wantNoReply(t, c)
			if test.executed {
				servertest.Eventually(t, servertest.Patience, "the request to be executed", func() bool { return stored(t, s, "k") != nil })
			} else if stored(t, s, "k") != nil {
				t.Error("the request was executed while frozen")
			}
			r.Thaw()
			wantReply(t, c, "OK")
			wantReply(t, c, "x")
		})
	}
}

func TestDelayDoesNotAccumulate(t *testing.T) {
	s, r := start(t)
	c := dial(t, r)
	for direction, delay := range map[relay.Direction]time.Duration{
		relay.Requests: 100 * time.Millisecond, relay.Replies: 100 * time.Millisecond, relay.Both: 2 * time.Second,
	} {
		r.Delay(direction, delay)
		least := delay
		if direction == relay.Both {
			least *= 2
		}
		began := time.Now()
		for range 20 {
			send(t, c, "PING")
		}
		for range 20 {
			wantReply(t, c, "PONG")
		}
		// If delays accumulated, 20 round trips would take 80 seconds.
		if took := time.Since(began); took < least || took > servertest.Patience {
			t.Errorf("direction %d: 20 pipelined requests took %v, want about %v", direction, took, least)
		}
		r.Delay(relay.Both, 0)
	}
	r.Delay(relay.Replies, time.Hour)
	send(t, c, "SET", "k", "v")
	servertest.Eventually(t, servertest.Patience, "the request to pass undelayed", func() bool { return stored(t, s, "k") == "v" })
}

func TestCutEndsAllConnectionsAndAllowsNewOnes(t *testing.T) {
	s, r := start(t)
	held := r.Hold(relay.Command("SET"))
	a, b := dial(t, r), dial(t, r)
	send(t, b, "PING")
	wantReply(t, b, "PONG")
	send(t, a, "SET", "k", "v")
	caught(t, held)
	r.Cut()
	wantClosed(t, a)
	wantClosed(t, b)
	held.Release()
	c := dial(t, r)
	send(t, c, "PING")
	wantReply(t, c, "PONG")
	if got := stored(t, s, "k"); got != nil {
		t.Errorf("a discarded request was executed")
	}
}

func TestRefuseIsForNewConnectionsOnly(t *testing.T) {
	_, r := start(t)
	old := dial(t, r)
	send(t, old, "PING")
	wantReply(t, old, "PONG")
	r.Refuse(true)
	if c, err := servertest.Dial(r.Addr()); err == nil {
		wantClosed(t, c)
		c.Close()
	}
	send(t, old, "PING")
	wantReply(t, old, "PONG")
	r.Refuse(false)
	c := dial(t, r)
	send(t, c, "PING")
	wantReply(t, c, "PONG")
	if n := r.Connections(); n != 3 {
		t.Errorf("%d connections counted", n)
	}
}

func TestBlackholeNeverResponds(t *testing.T) {
	_, r := start(t)
	r.Blackhole(true)
	c := dial(t, r)
	send(t, c, "PING")
	wantNoReply(t, c)
	servertest.Eventually(t, servertest.Patience, "the connection to be accepted", func() bool { return r.Open() == 1 })
	r.Blackhole(false)
	wantNoReply(t, c)
	r.Cut()
	wantClosed(t, c)
	c = dial(t, r)
	send(t, c, "PING")
	wantReply(t, c, "PONG")
}

func TestUnavailableServerResetsConnection(t *testing.T) {
	s, r := start(t)
	s.Kill()
	if c, err := servertest.Dial(r.Addr()); err == nil { // the reset may also fail Dial
		wantClosed(t, c)
		c.Close()
	}
	s.Restart()
	c := dial(t, r)
	send(t, c, "PING")
	wantReply(t, c, "PONG")
}

func TestSubscriptionFaults(t *testing.T) {
	for _, protocol := range []string{"2", "3"} {
		t.Run("RESP"+protocol, func(t *testing.T) {
			s, r := start(t)
			c := dial(t, r)
			send(t, c, "HELLO", protocol)
			if _, err := c.Receive(servertest.Patience); err != nil {
				t.Fatal(err)
			}
			send(t, c, "SUBSCRIBE", "a", "b")
			wantReply(t, c, "[subscribe a 1]")
			wantReply(t, c, "[subscribe b 2]")
			send(t, c, "PSUBSCRIBE", "c*")
			wantReply(t, c, "[psubscribe c* 3]")
			send(t, c, "SSUBSCRIBE", "d")
			wantReply(t, c, "[ssubscribe d 1]")
			publish(t, s, "PUBLISH", "a", "1")
			publish(t, s, "PUBLISH", "cc", "2")
			publish(t, s, "SPUBLISH", "d", "3")
			wantReply(t, c, "[message a 1]")
			wantReply(t, c, "[pmessage c* cc 2]")
			wantReply(t, c, "[smessage d 3]")

			r.DropMessages(true)
			publish(t, s, "PUBLISH", "a", "lost")
			publish(t, s, "PUBLISH", "cc", "lost")
			publish(t, s, "SPUBLISH", "d", "lost")
			send(t, c, "PING", "alive")
			if protocol == "2" {
				wantReply(t, c, "[pong alive]")
			} else {
				wantReply(t, c, "alive")
			}
			r.DropMessages(false)
			publish(t, s, "PUBLISH", "b", "4")
			wantReply(t, c, "[message b 4]")

			r.Freeze(relay.Replies)
			publish(t, s, "PUBLISH", "b", "5")
			wantNoReply(t, c)
			r.Thaw()
			wantReply(t, c, "[message b 5]")
			r.Cut()
			wantClosed(t, c)
		})
	}
}

func publish(t *testing.T, s *servertest.RedisServer, command, channel, text string) {
	t.Helper()
	if n, err := s.Do(command, channel, text); n != int64(1) || err != nil {
		t.Fatalf("%s %s reached %v, %v", command, channel, n, err)
	}
}
