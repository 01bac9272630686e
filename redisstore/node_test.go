package redisstore

import (
	"os"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// Settings do not prove durability: a server with an empty directory has the same ones.
func TestDurabilityRequiresAnEarlierRunsMark(t *testing.T) {
	t.Parallel()
	disk := []string{"--appendonly", "yes", "--appendfsync", "always"}
	server := serve(t)
	s := newStore(t, server.Addr(), Options{})
	remembers := func(when string, want bool) {
		t.Helper()
		if node, err := s.Node(t.Context()); err != nil || node.Durable != want {
			t.Errorf("%s: durable %v, %v, want %v", when, node.Durable, err, want)
		}
	}
	vote := func() {
		t.Helper()
		c := claim(long)
		c.Vote, c.Longest = true, time.Minute
		join(t, s, "n", c, lease.Held)
		leave(t, s, "n", c.ID)
	}
	marked := func(want int64) {
		t.Helper()
		servertest.Eventually(t, servertest.Patience, "the mark", func() bool { return mustDo(t, server, "EXISTS", s.keys.mark()) == want })
	}

	server.Restart(disk...)
	remembers("appendonly was just enabled", false)
	vote()
	server.Restart(disk...)
	remembers("the previous run had just started and may have lost locks", false)

	pass(t, server, time.Minute)
	vote()
	marked(1)
	remembers("a run that did not begin with data", false)
	server.Restart(disk...)
	remembers("a restart with the data", true)
	server.Restart(disk...)
	remembers("one more", true)

	server.Restart("--appendonly", "yes", "--appendfsync", "everysec")
	remembers("delayed fsync", false)
	pass(t, server, time.Minute)
	vote()
	marked(0)
	server.Shutdown() // a kill would lose unsynced writes
	server.Restart(disk...)
	remembers("the previous run had delayed fsync", false)

	pass(t, server, time.Minute)
	vote()
	marked(1)
	server.Kill()
	for _, file := range []string{"appendonlydir", "appendonly.aof"} { // Redis 7, and earlier versions
		if err := os.RemoveAll(server.Dir() + "/" + file); err != nil {
			t.Fatal(err)
		}
	}
	server.Restart(disk...)
	remembers("a restart without the data", false)
}

func TestTestServersAreDurable(t *testing.T) {
	t.Parallel()
	s := newStore(t, start(t, servertest.RedisConfig{Remembers: true}).Addr(), Options{})
	if node, err := s.Node(t.Context()); err != nil || !node.Durable {
		t.Errorf("%+v, %v", node, err)
	}
}
