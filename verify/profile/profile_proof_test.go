//go:build unix && proof

package profile

import (
	"flag"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/variant"
)

var releaseFlag = flag.String("release", "", "run TestFullConformance on this commit instead of the working tree")

// TestFullConformance runs every conformance subject on every profile, in a process whose clock is
// an hour behind the servers'.
func TestFullConformance(t *testing.T) {
	tree, err := variant.Prepare(t.Context(), t.TempDir(), *releaseFlag)
	if err != nil {
		t.Fatal(err)
	}
	binary := filepath.Join(t.TempDir(), "profile.test")
	if err := tree.BuildTest(t.Context(), binary, "./verify/profile"); err != nil {
		t.Fatal(err)
	}
	for store := range profiles() {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(t.Context(), binary, "-test.skip="+inapplicable, "-test.run=^TestHardened$/"+store+"//conformance")
			cmd.Env = append(cmd.Environ(), variant.SkewEnv(-time.Hour))
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

// TestIsolatedFollower covers the stores that stay available without one server. It waits until the
// follower has noticed the partition, because requests that it accepts before then time out.
func TestIsolatedFollower(t *testing.T) {
	t.Run("etcdstore", func(t *testing.T) {
		var p Etcd
		endpoints := p.Start(t)
		follower := p.cluster.Follower()
		follower.Isolate()
		servertest.Eventually(t, servertest.Patience, "the follower to lose its leader", func() bool {
			hasLeader, err := follower.Metric("etcd_server_has_leader")
			return err == nil && hasLeader == 0
		})
		checkEndpoints(t, "etcdstore", endpoints)
	})
	t.Run("zkstore", func(t *testing.T) {
		var p ZooKeeper
		endpoints := p.Start(t)
		follower := p.follower()
		p.ensemble.Isolate(follower)
		servertest.Eventually(t, servertest.Patience, "the follower to lose its leader", func() bool {
			return !p.ensemble.Serving(follower)
		})
		checkEndpoints(t, "zkstore", endpoints)
		if p.ensemble.Serving(follower) {
			t.Error("the follower rejoined despite the partition")
		}
	})
}
