//go:build unix

package redisstore

import (
	"context"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// rewordInfo replaces a pattern in each response to INFO, so that Redis responds as another service does.
func rewordInfo(s *Store, pattern, replacement string) {
	matcher := regexp.MustCompile(pattern)
	s.client.AddHook(testHook{around: func(_ context.Context, cmds []redis.Cmder, send func() error) error {
		err := send()
		for _, cmd := range cmds {
			if info, ok := cmd.(*redis.StringCmd); ok && info.Name() == "info" {
				info.SetVal(matcher.ReplaceAllString(info.Val(), replacement))
			}
		}
		return err
	}})
}

const replicationSection = `# Replication\r\n(.+\r\n)*`

func TestHiddenReplicaIsAwaited(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ service, pattern, replacement string }{
		{"Redis Cloud", replicationSection, "role:master\r\nconnected_slaves:1\r\nslave0:ip=0.0.0.0,port=0,state=online,offset=0,lag=0\r\n"},
		{"Azure Cache for Redis", replicationSection, "role:master\r\n"},
		{"Upstash", replicationSection, ""},
		{"Dragonfly", `,offset=\d+`, ""},
	} {
		t.Run(c.service, func(t *testing.T) {
			t.Parallel()
			r, master := replicated(t, 1) // its WAIT does not time out
			awaitWorking(t, master, 1)
			s := newStore(t, master.Addr(), Options{})
			rewordInfo(s, c.pattern, c.replacement)
			waits := func() int { return master.CommandStats()["wait"] }
			before := waits()
			held := acquire(t, s, "first")
			acquire(t, s, "second")
			if n := waits() - before; n != 2 {
				t.Errorf("two locks sent WAIT %d times", n)
			}
			if always, _ := s.confirmsHandoffs(s.serverOf(nil)); !always {
				t.Error("a handoff would not wait for the replica")
			}

			// A missing replica cannot be told from a silent one, so it must not stop locking.
			thaw(master)
			r.Nodes[1].Stop()
			for kind, err := range writes(t, s, held) {
				if err != nil {
					t.Errorf("%s without the replica: %v", kind, err)
				}
			}
		})
	}
}

func TestServiceWithoutReplicasIsProbedOnlyWhenDue(t *testing.T) {
	t.Parallel()
	master := serveMaster(t)
	s := newStore(t, master.Addr(), Options{})
	rewordInfo(s, replicationSection, "role:master\r\n")
	acquire(t, s, "first")
	for i, c := range []struct {
		shift time.Duration // of the next probe
		waits int
	}{{time.Hour, 1}, {0, 1}, {-time.Hour - minProbeInterval, 2}} {
		s.serverOf(nil).guard.update(func(k *knowledge) { k.probe.dueAt = k.probe.dueAt.Add(c.shift) })
		expireSurvey(s)
		acquire(t, s, strconv.Itoa(i))
		if n := master.CommandStats()["wait"]; n != c.waits {
			t.Errorf("lock %d: WAIT has been sent %d times, want %d", i, n, c.waits)
		}
	}
}

func TestServerWithoutALimitIsRefusedWhileItEvicts(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{Args: []string{"--maxmemory", "16mb", "--maxmemory-policy", "volatile-lru"}})
	s := newStore(t, server.Addr(), Options{})
	rewordInfo(s, `maxmemory:\d+\r\n`, "")
	join(t, s, "before", markClaim(), lease.Held)
	fill(t, server, 1000)
	expireSurvey(s)
	if _, err := s.Join(t.Context(), "after", markClaim()); !driver.Outage(err) || !strings.Contains(err.Error(), "eviction=accept") {
		t.Errorf("Join = %v, want a refusal of the full server", err)
	}
}

func TestMissingUptimeIsNoRestart(t *testing.T) {
	t.Parallel()
	s := newStore(t, serveMaster(t).Addr(), Options{})
	rewordInfo(s, `uptime_in_seconds:\d+\r\n`, "")
	s.restarts.opened = s.restarts.opened.Add(-time.Minute)
	if err := s.identity.query(t.Context()); err != nil || s.identity.graceEnd.Load() != 0 {
		t.Errorf("the query returned %v, and paused locking until %d", err, s.identity.graceEnd.Load())
	}
}

func TestMissingRunIDRepeatsNoWrite(t *testing.T) {
	t.Parallel()
	r := watchedBySentinels(t, 1, 1)
	s := throughSentinels(t, r, 1)
	rewordInfo(s, `run_id:\w+\r\n`, "")
	if err := s.serverOf(nil).guard.survey.read(t.Context(), s.client); err != nil {
		t.Fatal(err)
	}
	g := guardedWrite{write: s.newWrite(protocol.Grant), store: s, guard: &s.serverOf(nil).guard}
	g.master, _, _ = g.guard.survey.state()
	g.awaited = 1
	if g.wasInsufficient(g.write) {
		t.Error("a write is repeated to read a run ID that the server does not report")
	}
}
