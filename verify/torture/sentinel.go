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
	"github.com/redlatch/redlatch/internal/servertest"
	"github.com/redlatch/redlatch/redisstore"
	"github.com/redlatch/redlatch/verify/client"
	"github.com/redlatch/redlatch/verify/history"
)

// sentinels are a master with two replicas, and three sentinels. The workers wait for both
// replicas, so that no fail-over takes anything from them.
type sentinels struct {
	run     *run
	servers *servertest.Replicated
}

func startSentinels(ctx context.Context, r *run) (topology, error) {
	servers, err := servertest.StartReplicated(ctx, servertest.ReplicatedConfig{})
	if err != nil {
		return nil, err
	}
	return &sentinels{r, servers}, nil
}

func openSentinels(p Place) (driver.Store, func() error, error) {
	client.Silence()
	c := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: servertest.Service, SentinelAddrs: strings.Split(p.At, ",")})
	p.instrument(c)
	store, err := redisstore.New(c, redisstore.Options{
		Replicas: redisstore.AllReplicas, KnownReplicas: func(context.Context) (int, error) { return 2, nil },
	})
	if err != nil {
		return nil, nil, err
	}
	return store, func() error { return errors.Join(store.Close(), c.Close()) }, nil
}

func (s *sentinels) place(int) Place {
	return Place{Topology: "sentinel", At: strings.Join(s.servers.SentinelAddrs(), ",")}
}

func (s *sentinels) close() { s.servers.Close() }

// watch mends what nobody broke, and writes down for how long it was so: on a machine that stands still for half a second the sentinels
// choose another master.
func (s *sentinels) watch(ctx context.Context) {
	for pause(ctx, 50*time.Millisecond) {
		s.look()
	}
}

func (s *sentinels) look() {
	s.run.breaking.Lock()
	defer s.run.breaking.Unlock()

	at := history.Now()
	wrong := s.servers.Whole()
	if wrong == nil {
		return
	}
	s.run.log.Add(history.Record{Kind: history.Broke, At: at, Note: "by itself: " + wrong.Error()})
	s.servers.Mend()
	s.run.log.Add(history.Record{Kind: history.Healed, At: history.Now()})
}

func (s *sentinels) owners(names []string) ([]string, error) {
	return ownersIn(s.servers.Master().Do(askOwners(names)...))
}

func (s *sentinels) nemeses() []Nemesis {
	mend := func() error { s.servers.Mend(); return nil }
	return []Nemesis{
		{Name: "failover", About: "another master is chosen, and the old one goes on until it is told", breaks: lasting(
			func() error { s.servers.FailOver(); return nil }, mend)},
		{Name: "cut failover", About: "the same, and the replicas are cut off before", breaks: lasting(
			func() error { s.servers.Cut(s.servers.Master()); s.servers.FailOver(); return nil }, mend)},
		{Name: "cut", About: "the replicas are cut off from the master", breaks: lasting(
			func() error { s.servers.Cut(s.servers.Master()); return nil }, mend)},
		{Name: "death", About: "the master is killed, another one is chosen, and it comes back empty", breaks: func(*rand.Rand) (func() error, error) {
			dead := s.servers.Master()
			dead.Kill()
			s.servers.Moved(dead)
			return func() error { dead.Restart(); return mend() }, nil
		}},
		{Name: "freeze", About: "the master does not run (SIGSTOP) until another one is chosen", breaks: func(*rand.Rand) (func() error, error) {
			frozen := s.servers.Master()
			frozen.Stop()
			s.servers.Moved(frozen)
			return func() error { frozen.Continue(); return mend() }, nil
		}},
		{Name: "connections", About: "all connections to the master are cut by it", strikes: func(*rand.Rand) error {
			s.servers.Tell(s.servers.Master(), "CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes")
			return nil
		}},
		{Name: "scripts", About: "the master forgets its scripts", strikes: func(*rand.Rand) error {
			s.servers.Tell(s.servers.Master(), "SCRIPT", "FLUSH")
			return nil
		}},
	}
}
