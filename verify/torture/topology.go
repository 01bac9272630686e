//go:build unix

package torture

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/etcdstore"
	"github.com/redlatch/redlatch/verify/profile"
)

// topology is a service that locks are kept in, with its real servers. Adding one is a file
// that has this, and a line in topologies.
type topology interface {
	// place is what a worker is told of where the locks are. Those of different sides can be
	// cut off one without the other.
	place(side int) Place

	// nemeses are the ways to break it.
	nemeses() []Nemesis

	// owners asks it, past everything that is broken, for the owners of the names: the
	// workers' processes, "?" for another holder and "" for none.
	owners(names []string) ([]string, error)

	// watch writes down what else holds a name up that is nobody's fault, until ctx ends.
	watch(ctx context.Context)

	close()
}

// Place is where a worker finds the locks.
type Place struct {
	Topology string
	At       string           // an address, a directory
	Broken   Broken           // how the product is broken on purpose
	Longest  time.Duration    // the TTL of its locks; 0: not known
	Endpoint profile.Endpoint // replaces At in a hardened topology

	hook redis.Hook // added to Redis clients, if not nil
}

// A topologySpec describes how to start and use a topology.
type topologySpec struct {
	start func(ctx context.Context, r *run) (topology, error)
	open  func(p Place) (store driver.Store, end func() error, err error)
	known topology // not started; only lists the nemeses

	splits   bool          // a split vote can deny a free lock to all contenders
	shortest time.Duration // minimum TTL
	skew     time.Duration // see DefaultSkew
}

var topologies = map[string]topologySpec{
	"redis": {start: startRedis, open: openRedis, known: &redisServer{run: &run{}}},
	"plain": {start: startRedis, open: openRedis, known: &redisServer{run: &run{}}}, // the same without scripts
	"files": {start: startFiles, open: openFiles, known: &files{}},

	"sentinel":  {start: startSentinels, open: openSentinels, known: &sentinels{}},
	"cluster":   {start: startCluster, open: openCluster, known: &cluster{}},
	"etcd":      {start: startEtcd, open: openEtcd, known: &service{ways: failures(nil, nil)}, shortest: (&etcdstore.Store{}).Features().MinTTL},
	"zookeeper": {start: startZooKeeper, open: openZooKeeper, known: &service{ways: zooKeeperFailures(nil, nil)}},
	"postgres":  {start: startPostgres, open: openPostgres, known: &service{}},
	"redlock":   {start: startRedlock, open: openRedlock, known: &redlock{}, splits: true},

	"hardened-redis":     hardened(func() profile.Profile { return new(profile.Redis) }, time.Hour),
	"hardened-postgres":  hardened(func() profile.Profile { return new(profile.Postgres) }, time.Hour),
	"hardened-zookeeper": hardened(func() profile.Profile { return new(profile.ZooKeeper) }, time.Hour),
	// Fences on etcd require client clocks within five minutes of each other.
	"hardened-etcd": hardened(func() profile.Profile { return new(profile.Etcd) }, 2*time.Minute),
}

// DefaultSkew returns the Config.Skew that belongs to a hardened topology, or 0 for any other.
func DefaultSkew(topology string) time.Duration { return topologies[topology].skew }

// Topologies are their names.
func Topologies() []string { return slices.Sorted(maps.Keys(topologies)) }

func (p Place) open() (driver.Store, func() error, error) {
	t, ok := topologies[p.Topology]
	if !ok {
		return nil, nil, fmt.Errorf("there is no topology %q; there are %s", p.Topology, strings.Join(Topologies(), ", "))
	}
	return t.open(p)
}

// features are what the locks there can do.
func (p Place) features() (driver.Features, error) {
	store, end, err := p.open()
	if err != nil {
		return driver.Features{}, err
	}
	return store.Features(), end()
}

// Nemesis is one way to break a service.
type Nemesis struct {
	Name  string
	About string

	// Forgets is true if the service loses what it was told. That breaks the promise of no
	// overlap, whatever a client does, so it is not chosen unless it was asked for by name.
	Forgets bool

	// A service nemesis has one of the two. strikes is over at once: what is expected of the
	// service stays. breaks breaks it until heals is called, some time later; between the two
	// nothing is expected.
	strikes func(random *rand.Rand) error
	breaks  func(random *rand.Rand) (heals func() error, err error)

	// lasts is for how long it stays broken, where that is the point; nil: for 0.2 to 2.5 times the pace.
	lasts func(ttl time.Duration) (least, most time.Duration)
}
