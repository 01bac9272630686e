//go:build unix

package torture

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/verify/history"
)

func TestMain(m *testing.M) {
	Worker()
	os.Exit(m.Run())
}

// Processes, servers and networks break for a few seconds. The leases are so long that none ends while a machine stands still: then two
// holders are always a fault, and so is a name that is locked for longer than a lease.
func TestNothingBreaksThePromise(t *testing.T) {
	var work sync.WaitGroup // all at once: most of the time goes by until the leases of killed processes are over
	defer work.Wait()
	for _, topology := range []string{"redis", "plain", "files", "redlock"} {
		work.Go(func() {
			t.Run(topology, func(t *testing.T) { keepsThePromise(t, topology) })
		})
	}
}

func keepsThePromise(t *testing.T, topology string) {
	cfg := Config{
		Duration: 2 * time.Second, Least: 10, TTL: 10 * time.Second, Pace: 250 * time.Millisecond, Limit: servertest.Patience,
		Processes: 3, Goroutines: 5, Names: 20, Seed: rand.Uint64(), Topology: topology,
		Bursts: slices.Contains(Batching, topology),
	}
	r, err := Run(t.Context(), cfg)
	if err != nil {
		t.Fatalf("seed %d: %v", cfg.Seed, err)
	}
	t.Logf("%v", r)
	if r.Bad() {
		t.Errorf("seed %d: the run found violations", cfg.Seed)
	}
	if r.Writes < cfg.Least || r.Linear.Calls < cfg.Least {
		t.Errorf("seed %d: after %v only %d writes and %d calls for an order", cfg.Seed, r.Took, r.Writes, r.Linear.Calls)
	}
}

// TestEachNemesisBreaksAndHeals, so that one which is never drawn by chance does not rot.
func TestEachNemesisBreaksAndHeals(t *testing.T) {
	log, err := history.OpenLog(t.TempDir(), "director")
	if err != nil {
		t.Fatal(err)
	}
	// The pace is that of faults which end by themselves: they must last while the machine stands still.
	r := &run{cfg: Config{Pace: 3 * time.Second, Topology: "redis"}, log: log, dir: t.TempDir(), done: make(map[string]int)}
	r.cancel = func(err error) { t.Error(err) }
	service, err := startRedis(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	defer service.close()
	store, end, err := service.place(0).open()
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := end(); err != nil {
			t.Error(err)
		}
	}()
	claims := 0
	works := func(within time.Duration) bool {
		ctx, cancel := context.WithTimeout(t.Context(), within)
		defer cancel()
		claims++ // one that is there already is kept also where nobody new is let in
		_, err := store.Join(ctx, fmt.Sprint("n", claims), claimOf(lease.NewID(), 0))
		return err == nil
	}
	random := rand.New(rand.NewPCG(1, 1))
	for _, n := range service.nemeses() {
		if n.strikes != nil {
			if err := n.strikes(random); err != nil {
				t.Errorf("%s: %v", n.Name, err)
			}
			continue
		}
		heals, err := n.breaks(random)
		if err != nil {
			t.Fatalf("%s: %v", n.Name, err)
		}
		// Those of one side may have hit the other one, and a lost message hurts no call.
		if !slices.Contains([]string{"cut", "silence", "slow", "messages"}, n.Name) && works(300*time.Millisecond) {
			t.Errorf("%s: all goes on as before", n.Name)
		}
		if err := heals(); err != nil {
			t.Fatalf("%s does not heal: %v", n.Name, err)
		}
		servertest.Eventually(t, servertest.Patience, n.Name+" is over", func() bool { return works(5 * time.Second) })
	}
}

// A leader that stood still does harm when it wakes up only if leases have ended meanwhile; in ZooKeeper it may be the leader still.
func TestLeadersAreFrozenForLongerThanALease(t *testing.T) {
	for _, ttl := range []time.Duration{500 * time.Millisecond, time.Second, 2500 * time.Millisecond, 10 * time.Second} {
		lasts := func(ways []Nemesis, name string) (least, most time.Duration) {
			t.Helper()
			i := slices.IndexFunc(ways, func(n Nemesis) bool { return n.Name == name })
			if least, most = ways[i].lasts(ttl); least <= ttl || most <= least {
				t.Errorf("TTL %v: %s lasts from %v to %v", ttl, name, least, most)
			}
			return least, most
		}
		lasts(failures(nil, nil), "freeze leader")
		replaced, _ := lasts(zooKeeperFailures(nil, nil), "freeze leader")
		least, most := lasts(zooKeeperFailures(nil, nil), "await leader")
		if least <= zooKeeperSession(ttl) || most >= zooKeeperPatience(ttl) || replaced <= zooKeeperPatience(ttl) {
			t.Errorf("TTL %v: sessions of %v, and the others wait for %v: awaited from %v to %v, replaced from %v on", ttl, zooKeeperSession(ttl), zooKeeperPatience(ttl), least, most, replaced)
		}
	}
}
