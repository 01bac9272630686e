//go:build unix

package torture

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/quorum"
	"github.com/redlatch/redlatch/redisstore"
	"github.com/redlatch/redlatch/verify/client"
)

// redlock is a quorum of five independent servers, each subject to the single-server faults.
// Clients must be unaffected while three are healthy.
type redlock struct {
	run   *run
	nodes []*redisServer
}

const quorumOf = 5

func startRedlock(ctx context.Context, r *run) (topology, error) {
	q := &redlock{run: r}
	for range quorumOf {
		node, err := startRedis(ctx, r)
		if err != nil {
			q.close()
			return nil, err
		}
		q.nodes = append(q.nodes, node.(*redisServer))
	}
	return q, nil
}

func openRedlock(p Place) (driver.Store, func() error, error) {
	client.Silence()
	var members []quorum.Member
	var clients []*redis.Client
	for addr := range strings.SplitSeq(p.At, ",") {
		c := redis.NewClient(&redis.Options{Addr: addr})
		p.instrument(c)
		store, err := redisstore.New(c, redisstore.Options{})
		if err != nil {
			return nil, nil, err
		}
		members, clients = append(members, quorum.Member{Name: addr, Store: store}), append(clients, c)
	}
	store, err := quorum.New(members, quorum.Options{LongestTTL: linearLease})
	if err != nil {
		return nil, nil, err
	}
	return store, func() error {
		err := store.Close()
		for _, c := range clients {
			err = errors.Join(err, c.Close())
		}
		return err
	}, nil
}

func (q *redlock) place(side int) Place {
	var addrs []string
	for _, node := range q.nodes {
		addrs = append(addrs, node.place(side).At)
	}
	return Place{Topology: "redlock", At: strings.Join(addrs, ",")}
}

func (q *redlock) watch(context.Context) {}

func (q *redlock) close() {
	for _, node := range q.nodes {
		node.close()
	}
}

// owners returns the owners that a majority reports. Slow servers are ignored.
func (q *redlock) owners(names []string) ([]string, error) {
	replies := make([][]string, len(q.nodes))
	var wg sync.WaitGroup
	for i, node := range q.nodes {
		wg.Go(func() { replies[i] = node.ownersWithin(50*time.Millisecond, names) })
	}
	wg.Wait()
	replies = slices.DeleteFunc(replies, func(owners []string) bool { return owners == nil })
	if len(replies) <= quorumOf/2 {
		return nil, fmt.Errorf("only %d of %d servers responded", len(replies), quorumOf)
	}
	owners := make([]string, len(names))
	for i := range names {
		votes := make(map[string]int)
		for _, one := range replies {
			if votes[one[i]]++; votes[one[i]] > quorumOf/2 {
				owners[i] = one[i]
			}
		}
	}
	return owners, nil
}

// ownersWithin returns nil if the server does not respond in time.
func (s *redisServer) ownersWithin(limit time.Duration, names []string) []string {
	conn, err := servertest.Dial(s.server.Socket())
	if err != nil {
		return nil
	}
	defer conn.Close()
	if err := conn.Send(ownersCommand(names)...); err != nil {
		return nil
	}
	owners, err := parseOwners(conn.Receive(limit))
	if err != nil {
		return nil
	}
	return owners
}

func (q *redlock) nemeses() []Nemesis {
	return []Nemesis{
		{Name: "one", About: "one server has a fault of the redis topology", trigger: q.minority(1)},
		{Name: "two", About: "two servers have such faults", trigger: q.minority(2)},
		{Name: "three", About: "three servers, a majority, have such faults", begin: func(random *rand.Rand) (func() error, error) {
			return q.inject(random, 3)
		}},
	}
}

// minority returns a fault that disrupts n servers and heals them. Liveness is still checked
// meanwhile.
func (q *redlock) minority(n int) func(*rand.Rand) error {
	return func(random *rand.Rand) error {
		heal, err := q.inject(random, n)
		if err != nil {
			return err
		}
		time.Sleep(q.run.randomDuration(random, 0.2, 2.5))
		return heal()
	}
}

// inject injects a random fault into each of n servers.
func (q *redlock) inject(random *rand.Rand, n int) (healAll func() error, err error) {
	var all []func() error
	healAll = func() error {
		var errs []error
		for _, heal := range all {
			errs = append(errs, heal())
		}
		return errors.Join(errs...)
	}
	for _, i := range random.Perm(quorumOf)[:n] {
		faults := slices.DeleteFunc(q.nodes[i].nemeses(), func(n Nemesis) bool { return n.Forgets })
		fault := faults[random.IntN(len(faults))]
		q.run.count(fault.Name)
		if fault.trigger != nil {
			err = fault.trigger(random)
		} else {
			var heal func() error
			if heal, err = fault.begin(random); err == nil {
				all = append(all, heal)
			}
		}
		if err != nil {
			return nil, errors.Join(fmt.Errorf("%s: %w", fault.Name, err), healAll())
		}
	}
	return healAll, nil
}
