package zkstore

import (
	"errors"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// Hazard: A delayed write matches the version of a recreated node.
// Safeguard: It also checks a child unique to that node.
func TestDelayedWriteDoesNotOverwriteRecreatedNode(t *testing.T) {
	for _, node := range []string{"marked", "unmarked"} {
		t.Run(node, func(t *testing.T) {
			f := newFixture(t)
			slow, other, c := f.open(), f.open(), claim(longTTL)
			lockAndUnlock(t, f.open())
			if node == "unmarked" {
				f.deleteNode("n")
				f.createUnmarked("n")
				advanceVersion(f, 5)
			}
			var st, held lease.Standing
			var err error
			delayWrite(t, slow, c.ID, func() { st, err = slow.Join(testContext(t), "n", c) }, func() {
				version := f.version(f.Path("n"))
				f.deleteNode("n")
				held = mustJoin(t, other, claim(longTTL), lease.Held)
				advanceVersion(f, version)
			})
			if err != nil || st.State != lease.Waiting || st.Ticket <= held.Ticket {
				t.Errorf("Join = %v with ticket %d, %v; want waiting behind %d", st.State, st.Ticket, err, held.Ticket)
			}
		})
	}
}

// advanceVersion rewrites the node until it has the given version.
func advanceVersion(f *fixture, version int32) {
	f.t.Helper()
	data, stat, err := f.raw.Get(f.Path("n"))
	for err == nil && stat.Version < version {
		stat, err = f.raw.Set(f.Path("n"), data, stat.Version)
	}
	check(f.t, err)
	if stat.Version != version {
		f.t.Fatalf("version = %d, want %d", stat.Version, version)
	}
}

func TestDelayedCreateDoesNotLowerFence(t *testing.T) {
	f := newFixture(t)
	slow := f.open()
	var st lease.Standing
	var err error
	var fence uint64
	delayWrite(t, slow, f.Path("n"), func() { st, err = slow.Join(testContext(t), "n", claim(longTTL)) }, func() {
		fence = lockAndUnlock(t, f.open())
		servertest.Eventually(t, servertest.Patience, "the clock to pass the fence", func() bool {
			return uint64(time.Now().UnixMilli()) > fence/1000
		})
		f.deleteNode("n")
	})
	if err != nil || st.Ticket <= fence {
		t.Errorf("Join = ticket %d, %v; want more than %d", st.Ticket, err, fence)
	}
}

// Older releases drop the marker from the data, and delete nodes by version alone.
func TestMarkerSurvivesOlderRelease(t *testing.T) {
	f := newFixture(t)
	s := f.open()
	lockAndUnlock(t, s)
	stat, err := f.raw.Set(f.Path("n"), []byte("redlatch-queue 1 5\n"+`{"name":"n","last":5}`), -1)
	check(t, err)
	if err := f.raw.Delete(f.Path("n"), stat.Version); !errors.Is(err, zk.ErrNotEmpty) {
		t.Errorf("Delete = %v, want %v", err, zk.ErrNotEmpty)
	}
	lockAndUnlock(t, s)
	if markers := f.children(f.Path("n")); len(markers) != 1 {
		t.Errorf("markers = %q, want one", markers)
	}
}

func TestDeletedMarkerIsReplaced(t *testing.T) {
	f := newFixture(t)
	s, c := f.open(), claim(longTTL)
	mustJoin(t, s, c, lease.Held)
	for _, marker := range f.children(f.Path("n")) {
		check(t, f.raw.Delete(f.Path("n")+"/"+marker, -1))
	}
	mustLeave(t, s, c, lease.Held)
}
