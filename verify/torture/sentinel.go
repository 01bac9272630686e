//go:build unix

package torture

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/redisstore"
	"github.com/redlatch/redlatch/verify/client"
	"github.com/redlatch/redlatch/verify/history"
)

// sentinels is a master with two replicas and three sentinels. Workers wait for both replicas, so a
// failover loses no locks.
type sentinels struct {
	run     *run
	servers *servertest.Replicated
}

func startSentinels(ctx context.Context, r *run) (topology, error) {
	var config servertest.ReplicatedConfig
	if r.cfg.Python {
		// Converted locks do not survive every failover, so none may happen without a record.
		config.DownAfter = time.Hour
	}
	servers, err := servertest.StartReplicated(ctx, config)
	if err != nil {
		return nil, err
	}
	return &sentinels{r, servers}, nil
}

func openSentinels(p Place) (driver.Store, func() error, error) {
	client.Silence()
	c := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: servertest.Service, SentinelAddrs: strings.Split(p.At, ",")})
	p.instrument(c)
	options := p.redisOptions()
	options.Replicas = 2 // all of them
	store, err := redisstore.New(c, options)
	if err != nil {
		return nil, nil, err
	}
	return store, func() error { return errors.Join(store.Close(), c.Close()) }, nil
}

func (s *sentinels) place(int) Place {
	return Place{Topology: "sentinel", At: strings.Join(s.servers.SentinelAddrs(), ",")}
}

func (s *sentinels) close() { s.servers.Close() }

// watch repairs and records unplanned failovers, which a machine stall of half a second can cause.
func (s *sentinels) watch(ctx context.Context) {
	for elapsed.Pause(ctx, 50*time.Millisecond) {
		s.repair()
	}
}

func (s *sentinels) repair() {
	s.run.faultMu.Lock()
	defer s.run.faultMu.Unlock()

	at := history.Now()
	err := s.servers.Whole()
	if err == nil {
		return
	}
	s.run.log.Add(history.Record{Kind: history.Broke, At: at, Note: "unplanned: " + err.Error()})
	s.servers.Mend()
	s.run.log.Add(history.Record{Kind: history.Healed, At: history.Now()})
}

func (s *sentinels) owners(names []string) ([]string, error) {
	return parseOwners(s.servers.Master().Do(ownersCommand(names)...))
}

// replace waits until all sentinels have replaced a master that does not respond.
func (s *sentinels) replace(master *servertest.RedisServer) {
	if s.run.cfg.Python { // the sentinels start no failover of their own
		s.servers.FailOver()
	}
	s.servers.Moved(master)
}

// mend restores replication. With Python workers, it also closes the connections to the replicas, as
// Sentinel does when it demotes a master. A redis-py client that only reads has no other way to notice.
func (s *sentinels) mend() error {
	s.servers.Mend()
	if !s.run.cfg.Python {
		return nil
	}
	master := s.servers.Master()
	for _, node := range s.servers.Nodes {
		if node != master {
			s.servers.Tell(node, "CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes")
		}
	}
	return nil
}

func (s *sentinels) nemeses() []Nemesis {
	mend := s.mend
	master := func() *servertest.RedisServer { return s.servers.Master() }
	return []Nemesis{
		{Name: "failover", About: "a replica is promoted while the old master keeps running", splits: true, begin: lasting(
			func() error { s.servers.FailOver(); return nil }, mend)},
		{Name: "cut failover", About: "replication is cut, and then a replica is promoted", splits: true, begin: lasting(
			func() error { s.servers.Cut(s.servers.Master()); s.servers.FailOver(); return nil }, mend)},
		{Name: "cut", About: "the replicas are cut off from the master", begin: lasting(
			func() error { s.servers.Cut(s.servers.Master()); return nil }, mend)},
		{Name: "death", About: "the master is killed, replaced, and restarted empty", splits: true, begin: func(*rand.Rand) (func() error, error) {
			dead := s.servers.Master()
			dead.Kill()
			s.replace(dead)
			return func() error { dead.Restart(); return mend() }, nil
		}},
		{Name: "freeze", About: "the master is paused (SIGSTOP) until it is replaced", splits: true, begin: func(*rand.Rand) (func() error, error) {
			frozen := s.servers.Master()
			frozen.Stop()
			s.replace(frozen)
			return func() error { frozen.Continue(); return mend() }, nil
		}},
		{Name: "connections", About: "the master closes all client connections", trigger: func(*rand.Rand) error {
			s.servers.Tell(s.servers.Master(), "CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes")
			return nil
		}},
		{Name: "scripts", About: "the master's script cache is flushed", trigger: func(*rand.Rand) error {
			s.servers.Tell(s.servers.Master(), "SCRIPT", "FLUSH")
			return nil
		}},

		longPause(master),
		stall(master, func() { s.servers.Mend() }),
		{
			Name: "planned failover", About: "a replica is promoted, and the old master keeps its clients for several seconds",
			splits: true, long: true, lasts: about(demotionDelay),
			begin: lasting(func() error { s.servers.Moved(s.servers.FailOver()); return nil }, mend),
		},
	}
}
