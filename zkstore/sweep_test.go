package zkstore

import (
	"bytes"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func (f *fixture) openWithRetention(d time.Duration) *Store {
	s := f.open()
	s.retention = d
	return s
}

// idleSweeper returns a sweeper that runs only when the test calls it.
func idleSweeper(t *testing.T, s *Store) *sweeper {
	t.Helper()
	lockAndUnlock(t, s)
	sess, err := s.currentSession()
	check(t, err)
	sess.sweeper.stop()
	<-sess.sweeper.done
	sess.sweeper = newSweeper(sess)
	return sess.sweeper
}

func TestShortProcessesDeleteUnusedNodes(t *testing.T) {
	testShortProcesses(t, 2*pageSize, servertest.Patience)
}

func testShortProcesses(t *testing.T, names int, timeout time.Duration) {
	f := newFixture(t)
	s := f.openWithRetention(time.Hour)
	sealNames(t, s, names, time.Millisecond)
	f.createUnmarked("unmarked")
	_, err := s.Join(testContext(t), "crashed", claim(longTTL))
	check(t, err)
	servertest.Eventually(t, servertest.Patience, "the workers of released names to be removed", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.workers) == 1
	})
	exit(s)
	servertest.Eventually(t, timeout, "all nodes to be deleted", func() bool {
		command := f.openWithRetention(time.Second)
		defer exit(command)
		lockAndUnlock(t, command)
		return !slices.ContainsFunc(f.children(f.Root+namesDir), func(child string) bool { return child != "n" })
	})
}

func TestSweepKeepsNodesThatAreNeeded(t *testing.T) {
	f := newFixture(t)
	s := f.openWithRetention(time.Hour)
	sweeper := idleSweeper(t, s)
	if _, unused := sweeper.check(f.Path("n")); unused {
		t.Error("a node is unused before its retention time")
	}
	sealNames(t, s, 1, longTTL)
	_, err := s.Join(testContext(t), "held", claim(longTTL))
	check(t, err)
	for name, data := range map[string]string{
		"foreign": "hello",
		"ahead":   "redlatch-queue 1 5\n" + `{"name":"ahead","last":9000000000000000}`,
	} {
		_, err = f.raw.Create(f.Path(name), []byte(data), 0, zk.WorldACL(zk.PermAll))
		check(t, err)
	}
	s.retention = -time.Minute // every node is old enough
	check(t, sweeper.sweep())
	got := slices.Sorted(slices.Values(f.children(f.Root + namesDir)))
	if want := []string{"ahead", "foreign", "held", "mark-00000"}; !slices.Equal(got, want) {
		t.Errorf("nodes = %q, want %q", got, want)
	}
}

// The first process exits in the middle of its second page.
func TestInterruptedSweepIsContinued(t *testing.T) {
	f := newFixture(t)
	first, second := f.openWithRetention(time.Hour), f.openWithRetention(time.Hour)
	var interrupted atomic.Bool
	intercept(first, func(_ net.Conn, packet []byte) bool {
		drop := bytes.Contains(packet, []byte(f.Path("unused")))
		interrupted.CompareAndSwap(false, drop)
		return !drop
	})
	sweeper, next := idleSweeper(t, first), idleSweeper(t, second)
	names := sealNames(t, second, pageSize, longTTL)
	f.createUnmarked("unused")
	first.retention = -time.Minute
	sweeper.start()
	servertest.Eventually(t, servertest.Patience, "the second page", interrupted.Load)
	if _, _, due, err := next.loadState(); due || err != nil {
		t.Fatalf("during another session's sweep: due = %v, %v", due, err)
	}

	exit(first)
	servertest.Eventually(t, servertest.Patience, "the sweep to be due at its saved position", func() bool {
		state, _, due, err := next.loadState()
		check(t, err)
		return due && state.Cursor == names[pageSize-1]
	})
	second.retention = -time.Minute
	check(t, next.sweep())
	if got := len(f.children(f.Root + namesDir)); got != pageSize {
		t.Errorf("%d nodes, want %d", got, pageSize)
	}
	second.retention = time.Hour
	if state, _, due, err := next.loadState(); due || state.Cursor != "" || err != nil {
		t.Errorf("after a complete sweep: %+v, due = %v, %v", state, due, err)
	}
}

func TestDelayedSweepKeepsRecreatedNode(t *testing.T) {
	f := newFixture(t)
	s := f.open()
	sweeper := idleSweeper(t, s)
	stale, _ := sweeper.check(f.Path("n"))
	f.deleteNode("n")
	f.createUnmarked("n")
	advanceVersion(f, stale.stat.Version)
	sweeper.remove(stale)
	if exists, _, err := f.raw.Exists(f.Path("n")); !exists {
		t.Errorf("Exists = %v, %v", exists, err)
	}
}
