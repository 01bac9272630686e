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
	"github.com/redlatch/redlatch/internal/servertest"
	"github.com/redlatch/redlatch/quorum"
	"github.com/redlatch/redlatch/redisstore"
	"github.com/redlatch/redlatch/verify/client"
)

// redlock is a quorum of five servers that know nothing of each other. Each is broken in all
// the ways in which one server alone is: as long as three are well, nobody may notice.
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

// owners are those whom three servers name. One that does not answer at once names nobody.
func (q *redlock) owners(names []string) ([]string, error) {
	said := make([][]string, len(q.nodes))
	var asking sync.WaitGroup
	for i, node := range q.nodes {
		asking.Go(func() { said[i] = node.ownersWithin(50*time.Millisecond, names) })
	}
	asking.Wait()
	said = slices.DeleteFunc(said, func(owners []string) bool { return owners == nil })
	if len(said) <= quorumOf/2 {
		return nil, fmt.Errorf("only %d of %d servers answer", len(said), quorumOf)
	}
	owners := make([]string, len(names))
	for i := range names {
		votes := make(map[string]int)
		for _, one := range said {
			if votes[one[i]]++; votes[one[i]] > quorumOf/2 {
				owners[i] = one[i]
			}
		}
	}
	return owners, nil
}

// ownersWithin returns nil if the server does not answer in time.
func (s *redisServer) ownersWithin(limit time.Duration, names []string) []string {
	conn, err := servertest.Dial(s.server.Socket())
	if err != nil {
		return nil
	}
	defer conn.Close()
	if err := conn.Send(askOwners(names)...); err != nil {
		return nil
	}
	owners, err := ownersIn(conn.Receive(limit))
	if err != nil {
		return nil
	}
	return owners
}

func (q *redlock) nemeses() []Nemesis {
	return []Nemesis{
		{Name: "one", About: "one server is broken for a while, in one of the ways that redis has, and the others go on", strikes: q.minority(1)},
		{Name: "two", About: "the same with two servers at once", strikes: q.minority(2)},
		{Name: "three", About: "the same with three, which is a majority", breaks: func(random *rand.Rand) (func() error, error) {
			return q.inflict(random, 3)
		}},
	}
}

// minority is over when the servers are whole again, and all is expected of the others meanwhile.
func (q *redlock) minority(n int) func(*rand.Rand) error {
	return func(random *rand.Rand) error {
		heals, err := q.inflict(random, n)
		if err != nil {
			return err
		}
		time.Sleep(q.run.upTo(random, 0.2, 2.5))
		return heals()
	}
}

// inflict breaks so many servers, each in a way of its own.
func (q *redlock) inflict(random *rand.Rand, n int) (heals func() error, err error) {
	var all []func() error
	heals = func() error {
		var errs []error
		for _, heal := range all {
			errs = append(errs, heal())
		}
		return errors.Join(errs...)
	}
	for _, i := range random.Perm(quorumOf)[:n] {
		ways := slices.DeleteFunc(q.nodes[i].nemeses(), func(n Nemesis) bool { return n.Forgets })
		way := ways[random.IntN(len(ways))]
		q.run.count(way.Name)
		if way.strikes != nil {
			err = way.strikes(random)
		} else {
			var heal func() error
			if heal, err = way.breaks(random); err == nil {
				all = append(all, heal)
			}
		}
		if err != nil {
			return nil, errors.Join(fmt.Errorf("%s: %w", way.Name, err), heals())
		}
	}
	return heals, nil
}
