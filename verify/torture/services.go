//go:build unix

package torture

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/etcdstore"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/profile"
	"github.com/redlatch/redlatch/zkstore"
)

// service is a topology that is inspected through its driver.Store.
type service struct {
	name      string
	at        string
	endpoints []profile.Endpoint // replace at in a hardened topology
	servers   func()
	store     driver.Store // used by owners
	end       func() error
	faults    []Nemesis
}

func (s *service) place(side int) Place {
	p := Place{Topology: s.name, At: s.at}
	if len(s.endpoints) > 0 {
		p.Endpoint = s.endpoints[side%len(s.endpoints)]
	}
	return p
}

func (s *service) nemeses() []Nemesis    { return s.faults }
func (s *service) watch(context.Context) {}

func (s *service) close() {
	if s.end != nil {
		_ = s.end()
	}
	s.servers()
}

func (s *service) owners(names []string) ([]string, error) {
	if s.store == nil {
		var err error
		if s.store, s.end, err = s.place(0).open(); err != nil {
			return nil, err
		}
	}
	return ownersOf(s.store, names, 5*time.Second)
}

// ownersOf inspects the names in turn. The timeout applies to each request.
func ownersOf(store driver.Store, names []string, timeout time.Duration) ([]string, error) {
	owners := make([]string, len(names))
	for i, name := range names {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		q, err := store.Inspect(ctx, name)
		cancel()
		if err != nil {
			return nil, err
		}
		if holders := q.Holders(); len(holders) > 0 {
			owners[i] = holders[0].Owner.Name
		}
	}
	return owners, nil
}

// member controls one server of a cluster.
type member struct{ freeze, thaw, kill, restart func() }

// failures returns the faults of a cluster. leader returns the index of the current leader.
func failures(all []member, leader func() int) []Nemesis {
	freeze := func(i int) (func() error, error) {
		all[i].freeze()
		return func() error { all[i].thaw(); return nil }, nil
	}
	kill := func(i int) (func() error, error) {
		all[i].kill()
		return func() error { all[i].restart(); return nil }, nil
	}
	follower := func(r *rand.Rand) int { return (leader() + 1 + r.IntN(len(all)-1)) % len(all) }
	return []Nemesis{
		{
			Name: "freeze leader", About: "the leader is paused for longer than a lease (SIGSTOP)",
			begin: func(*rand.Rand) (func() error, error) { return freeze(leader()) },
			lasts: func(ttl time.Duration) (least, most time.Duration) { return ttl + ttl/5, 3 * ttl },
		},
		{Name: "kill leader", About: "the leader is killed and restarted", begin: func(*rand.Rand) (func() error, error) { return kill(leader()) }},
		{Name: "freeze", About: "a follower is paused (SIGSTOP)", spares: true, begin: func(r *rand.Rand) (func() error, error) { return freeze(follower(r)) }},
		{Name: "kill", About: "a follower is killed and restarted", spares: true, begin: func(r *rand.Rand) (func() error, error) { return kill(follower(r)) }},
	}
}

func startZooKeeper(_ context.Context, r *run) (topology, error) {
	t, end := servertest.Alone()
	z := servertest.ZooKeeper(t, servertest.ZooKeeperConfig{
		Servers: 3, Tick: zooKeeperTick, MaxSession: time.Hour, Lines: []string{fmt.Sprint("syncLimit=", int(zooKeeperSyncLimit(r.cfg.TTL)/zooKeeperTick))},
	})
	var all []member
	for i := range z.Addrs() {
		all = append(all, member{func() { z.Freeze(i) }, func() { z.Thaw(i) }, func() { z.Kill(i) }, func() { z.Restart(i) }})
	}
	faults := zooKeeperFailures(all, z.Leader)
	// A client leaves a paused server after 3 s of silence, which only a longer lease survives.
	faults[slices.IndexFunc(faults, func(n Nemesis) bool { return n.Name == "freeze" })].spares = r.cfg.TTL >= 10*time.Second
	return &service{name: "zookeeper", at: strings.Join(z.Addrs(), ","), servers: end, faults: faults}, nil
}

const zooKeeperTick = time.Second

// zooKeeperSession returns the session timeout for locks with the given TTL.
func zooKeeperSession(ttl time.Duration) time.Duration {
	return max(ttl, time.Second) + 2*zooKeeperTick
}

// zooKeeperSyncLimit returns how long followers wait before they replace the leader, in whole
// ticks. It exceeds the session timeout, so sessions can expire while a paused leader keeps its
// role.
func zooKeeperSyncLimit(ttl time.Duration) time.Duration {
	return (zooKeeperSession(ttl) + 3*zooKeeperTick).Truncate(zooKeeperTick)
}

// zooKeeperFailures has two kinds of leader pause. A leader that is not replaced expires sessions
// as soon as it resumes.
func zooKeeperFailures(all []member, leader func() int) []Nemesis {
	faults := failures(all, leader)
	replaced, awaited := faults[0], faults[0]
	replaced.About = "the leader is paused (SIGSTOP) until it is replaced"
	replaced.lasts = func(ttl time.Duration) (least, most time.Duration) {
		return zooKeeperSyncLimit(ttl) + zooKeeperTick, zooKeeperSyncLimit(ttl) + 4*zooKeeperTick
	}
	awaited.Name, awaited.About = "await leader", "the leader is paused for longer than a session (SIGSTOP), but is not replaced"
	awaited.lasts = func(ttl time.Duration) (least, most time.Duration) {
		return zooKeeperSession(ttl) + zooKeeperTick/5, zooKeeperSyncLimit(ttl) - zooKeeperTick
	}
	return append([]Nemesis{replaced, awaited}, faults[1:]...)
}

func openZooKeeper(p Place) (driver.Store, func() error, error) {
	store, err := zkstore.New(strings.Split(p.At, ","), zkstore.Options{Tick: zooKeeperTick, Session: zooKeeperSession(p.Longest)})
	if err != nil {
		return nil, nil, err
	}
	return p.Broken.wrap(store, nil), store.Close, nil
}

func startEtcd(context.Context, *run) (topology, error) {
	t, end := servertest.Alone()
	e := servertest.Etcd(t, servertest.EtcdConfig{Members: 3})
	var all []member
	for _, m := range e.Members {
		all = append(all, member{m.Pause, m.Resume, m.Kill, m.Restart})
	}
	leader := func() int { return etcdLeader(e.Addrs()) }
	return &service{name: "etcd", at: strings.Join(e.Addrs(), ","), servers: end, faults: failures(all, leader)}, nil
}

// etcdLeader returns the index of the leader, or 0 during an election.
func etcdLeader(addrs []string) int {
	client, err := clientv3.New(clientv3.Config{Endpoints: addrs, Logger: zap.NewNop()})
	if err != nil {
		return 0
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	for i, addr := range addrs {
		if status, err := client.Status(ctx, addr); err == nil && status.Leader == status.Header.MemberId {
			return i
		}
	}
	return 0
}

func openEtcd(p Place) (driver.Store, func() error, error) {
	client, err := clientv3.New(clientv3.Config{
		Endpoints: strings.Split(p.At, ","), DialKeepAliveTime: time.Second, DialKeepAliveTimeout: time.Second, Logger: zap.NewNop(),
	})
	if err != nil {
		return nil, nil, err
	}
	store := etcdstore.New(client, etcdstore.Options{})
	return p.Broken.wrap(store, nil), func() error { return errors.Join(store.Close(), client.Close()) }, nil
}

// lockedTable returns a fault that calls lock, which locks the table for that many seconds. It is an
// outage, because no client can renew meanwhile, or while lock waits for a paused worker's transaction.
func lockedTable(lock func(seconds string)) Nemesis {
	return Nemesis{
		Name: "locked", About: "an operator has locked the table for a while",
		begin: func(r *rand.Rand) (func() error, error) {
			lock([]string{"0.1", "0.3", "0.6"}[r.IntN(3)])
			return func() error { return nil }, nil
		},
		lasts: func(time.Duration) (least, most time.Duration) { return 0, time.Millisecond },
	}
}
