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

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/verify/history"
)

func TestMain(m *testing.M) {
	Worker()
	os.Exit(m.Run())
}

// The leases outlast machine stalls, so any overlap or stuck lock is a real violation.
func TestGuaranteesHoldUnderFaults(t *testing.T) {
	var work sync.WaitGroup // run concurrently: most of the time is spent waiting for leases to expire
	defer work.Wait()
	for _, topology := range []string{"redis", "plain", "files", "redlock"} {
		work.Go(func() {
			t.Run(topology, func(t *testing.T) { runWithFaults(t, topology) })
		})
	}
}

func runWithFaults(t *testing.T, topology string) {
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
		t.Errorf("seed %d: after %v only %d writes and %d linearizability calls", cfg.Seed, r.Took, r.Writes, r.Linear.Calls)
	}
}

// A random run may never pick some faults, so test each one.
func TestEachNemesisBreaksAndHeals(t *testing.T) {
	log, err := history.OpenLog(t.TempDir(), "director")
	if err != nil {
		t.Fatal(err)
	}
	// Faults with their own timeout scale with the pace and must outlast a machine stall.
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
		claims++ // use a new name: some faults reject only new claims
		_, err := store.Join(ctx, fmt.Sprint("n", claims), claimOf(lease.NewID(), 0))
		return err == nil
	}
	random := rand.New(rand.NewPCG(1, 1))
	for _, n := range service.nemeses() {
		if n.trigger != nil {
			if err := n.trigger(random); err != nil {
				t.Errorf("%s: %v", n.Name, err)
			}
			continue
		}
		heal, err := n.begin(random)
		if err != nil {
			t.Fatalf("%s: %v", n.Name, err)
		}
		// One-sided faults may affect the other side, and dropped messages do not fail calls.
		if !slices.Contains([]string{"cut", "silence", "slow", "messages"}, n.Name) && works(300*time.Millisecond) {
			t.Errorf("%s had no effect", n.Name)
		}
		if err := heal(); err != nil {
			t.Fatalf("%s does not heal: %v", n.Name, err)
		}
		servertest.Eventually(t, servertest.Patience, n.Name+" to heal", func() bool { return works(5 * time.Second) })
	}
}

func TestLossWhileTheTableIsLockedIsNotNeedless(t *testing.T) {
	dir := t.TempDir()
	log, err := history.OpenLog(dir, "run")
	if err != nil {
		t.Fatal(err)
	}
	add := func(kind history.Kind) {
		log.Add(history.Record{Kind: kind, At: history.Now(), Process: "a", Call: 1, Name: "x", Fence: 1})
	}
	const ttl = time.Nanosecond // the worker has run for longer than a lease
	log.Add(history.Record{Kind: history.Started, At: history.Now() - history.Instant(ttl), Process: "a"})
	add(history.Want)
	add(history.Hold)
	r := &run{cfg: Config{Pace: time.Second}, log: log}
	if err := r.inject(t.Context(), lockedTable(func(string) { add(history.Lost) }), rand.New(rand.NewPCG(1, 1))); err != nil {
		t.Fatal(err)
	}
	log.Add(history.Record{Kind: history.Over, At: history.Now()})
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	records, err := history.Read(dir)
	if err != nil {
		t.Fatal(err)
	}
	if losses, err := history.NeedlessLosses(records, ttl); len(losses) != 0 || err != nil {
		t.Errorf("NeedlessLosses = %q, %v", losses, err)
	}
}

func TestLossSoonAfterAnOutageOfZooKeeperIsNotNeedless(t *testing.T) {
	const healed = history.Instant(10 * time.Second)
	for _, tt := range []struct {
		topology  string
		lostAfter time.Duration
		want      int
	}{
		{"redis", 1600 * time.Millisecond, 1},
		{"zookeeper", 1600 * time.Millisecond, 0},
		{"zookeeper", 2600 * time.Millisecond, 1},
		{"hardened-zookeeper", 3900 * time.Millisecond, 0},
		{"hardened-zookeeper", 4100 * time.Millisecond, 1},
	} {
		lost := healed + history.Instant(tt.lostAfter)
		records := []history.Record{
			{Kind: history.Started, Process: "a", At: 1},
			{Kind: history.Broke, At: healed / 2},
			{Kind: history.Healed, At: healed},
			{Kind: history.Want, Process: "a", Name: "x", Call: 1, At: lost - 2},
			{Kind: history.Hold, Process: "a", Name: "x", Call: 1, Fence: 1, At: lost - 1},
			{Kind: history.Lost, Process: "a", Name: "x", Call: 1, At: lost},
			{Kind: history.Over, At: 2 * healed},
		}
		losses, err := history.NeedlessLosses(records, lossLookBack(tt.topology, time.Second))
		if err != nil || len(losses) != tt.want {
			t.Errorf("%s, %v after the outage: NeedlessLosses = %q, %v; want %d", tt.topology, tt.lostAfter, losses, err, tt.want)
		}
	}
}

// A resumed leader is dangerous only if leases expired during its pause. In ZooKeeper it may still
// be the leader.
func TestLeadersAreFrozenForLongerThanALease(t *testing.T) {
	for _, ttl := range []time.Duration{500 * time.Millisecond, time.Second, 2500 * time.Millisecond, 10 * time.Second} {
		lasts := func(faults []Nemesis, name string) (least, most time.Duration) {
			t.Helper()
			i := slices.IndexFunc(faults, func(n Nemesis) bool { return n.Name == name })
			if least, most = faults[i].lasts(ttl); least <= ttl || most <= least {
				t.Errorf("TTL %v: %s lasts from %v to %v", ttl, name, least, most)
			}
			return least, most
		}
		lasts(failures(nil, nil), "freeze leader")
		replaced, _ := lasts(zooKeeperFailures(nil, nil), "freeze leader")
		least, most := lasts(zooKeeperFailures(nil, nil), "await leader")
		if least <= zooKeeperSession(ttl) || most >= zooKeeperSyncLimit(ttl) || replaced <= zooKeeperSyncLimit(ttl) {
			t.Errorf("TTL %v: session %v, sync limit %v: short pause from %v to %v, long pause at least %v", ttl, zooKeeperSession(ttl), zooKeeperSyncLimit(ttl), least, most, replaced)
		}
	}
}
