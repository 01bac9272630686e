//go:build unix && proof

package bursts

import (
	"cmp"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	redisclient "github.com/redlatch/redlatch/verify/client"
)

var (
	allCells  = flag.Bool("all", false, "also run the cells that are omitted to save time")
	callsFlag = flag.Int("calls", 0, "start this many calls in each burst, instead of the test's own number")
)

const (
	nearRoundTrip = 5 * time.Millisecond
	farRoundTrip  = 20 * time.Millisecond

	bystanderTTL = 10 * time.Second
)

func TestMain(m *testing.M) {
	servertest.DefaultParallel(concurrentOutages)
	redisclient.Silence()
	var err error
	if buildDir, err = os.MkdirTemp("", "redlatch-bursts-"); err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(buildDir)
	m.Run()
}

// A cell is the subject of one subtest.
type cell struct {
	*deployment

	language string
	store    string
	op       operation
}

func (c cell) namespace() string { return string(c.op) }

func (c cell) openClient(t *testing.T) client { return languages[c.language](t, c.url, c.namespace()) }

// A selection is the product of some stores and operations in one language.
type selection struct {
	language   string
	stores     []string
	operations []operation
}

// eachCell runs test for the selected cells. With -all, it runs each of their operations in both
// languages and on every store.
func eachCell(t *testing.T, selections []selection, test func(*testing.T, cell)) {
	for _, language := range []string{"go", "python"} {
		t.Run(language, func(t *testing.T) {
			for _, store := range storeNames {
				operations := selectedOperations(selections, language, store)
				if len(operations) == 0 {
					continue
				}
				t.Run(store, func(t *testing.T) {
					d := deployments[store](t)
					for _, op := range operations {
						t.Run(string(op), func(t *testing.T) { test(t, cell{deployment: d, language: language, store: store, op: op}) })
					}
				})
			}
		})
	}
}

func selectedOperations(selections []selection, language, store string) (operations []operation) {
	for _, s := range selections {
		if *allCells || (s.language == language && slices.Contains(s.stores, store)) {
			operations = append(operations, s.operations...)
		}
	}
	if onlyExclusive := store == "plain" || store == "redlock"; onlyExclusive {
		operations = slices.DeleteFunc(operations, func(op operation) bool { return op == opSlots || op == opOneReadLock || op == opOneShortRead })
	}
	if sendsEachClaim := store == "redis" || store == "plain" || store == "redlock"; sendsEachClaim { // a known limit
		operations = slices.DeleteFunc(operations, func(op operation) bool { return op == opOneTryLock })
	}
	slices.Sort(operations)
	return slices.Compact(operations)
}

var (
	storeNames = []string{"redis", "plain", "redlock", "postgres", "mysql", "etcd", "zookeeper", "files"}

	// queuingStores are those whose clients queue the most calls behind a few connections.
	queuingStores = []string{"plain", "redlock", "postgres", "mysql", "zookeeper"}
)

// A burst is a number of simultaneous calls to a healthy store.
type burst struct {
	calls     int
	roundTrip time.Duration
	policy    policy
}

func (b burst) test(t *testing.T, c cell) {
	c.setRoundTrip(b.roundTrip)
	process := c.openClient(t)
	acquireBystander(t, process, bystanderTTL)
	l := &load{client: process, op: c.op, work: workTime}
	began := time.Now()
	l.start(callCount(b.calls))
	results := l.wait(t)
	t.Log(summary(results, time.Since(began)))
	checkLoad(t, c, process, results, b.policy)
}

func callCount(standard int) int { return cmp.Or(*callsFlag, standard) }

func acquireBystander(t *testing.T, process client, ttl time.Duration) {
	t.Helper()
	if r := process.acquireBystander(ttl); r.Verdict != succeeded {
		t.Fatalf("the bystander did not acquire its lock: %s", r.Message)
	}
}

func summary(results []*result, took time.Duration) string {
	return fmt.Sprintf("%d calls in %.1f s: %d ran, %d completed without an error, %d were refused as busy",
		len(results), took.Seconds(), count(results, ran), count(results, completed), count(results, refusedAsBusy))
}

// checkLoad closes a client that has a bystander, and reports the faults of its calls.
func checkLoad(t *testing.T, c cell, process client, results []*result, p policy) {
	t.Helper()
	var a audit
	a.closeClient(process)
	a.checkReplies(results, p)
	a.checkStore(t, c.deployment, c.namespace(), c.op, results)
	a.report(t)
	if count(results, ran) == 0 {
		t.Error("no job ran")
	}
}

func TestBurstRunsEveryJob(t *testing.T) {
	eachCell(t, []selection{
		{"go", storeNames, []operation{opLock, opOnce, opMark, opHoldAtLeast, opFill, opSlots, opHistory}},
		{"python", storeNames, []operation{opOnce, opScheduled}},
		{"python", []string{"redis", "postgres"}, []operation{opLock, opMark, opHoldAtLeast, opFill, opSlots}},
	}, burst{calls: 1000, roundTrip: nearRoundTrip, policy: mustRunAll}.test)
}

func TestLargeBurstIsNotAnOutage(t *testing.T) {
	eachCell(t, []selection{
		{"go", queuingStores, []operation{opOnce}},
		{"python", []string{"plain", "postgres"}, []operation{opOnce}},
	}, burst{calls: 5000, roundTrip: nearRoundTrip, policy: mayRefuse}.test)
}

func TestDistantBurstIsNotAnOutage(t *testing.T) {
	eachCell(t, []selection{
		{"python", queuingStores, []operation{opOnce}},
		{"go", []string{"plain", "postgres"}, []operation{opScheduled}},
	}, burst{calls: 1000, roundTrip: farRoundTrip, policy: mayRefuse}.test)
}
