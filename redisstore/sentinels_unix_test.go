//go:build unix

package redisstore

import (
	"testing"

	"github.com/redlatch/redlatch/lease"
)

// With AllReplicas, a renewal has to ask the Sentinels from time to time.
func TestHungSentinelDoesNotFailARenewal(t *testing.T) {
	t.Parallel()
	r := watchedBySentinels(t, 1, 3)
	s := throughSentinels(t, r, 3)
	s.opts.Replicas = AllReplicas
	held := acquire(t, s, "held")
	r.Sentinels[2].Stop()
	defer r.Sentinels[2].Continue()

	expireOpinion(s)
	mustRenew(t, s, held, lease.Held)
}

func TestAllReplicasAreCountedWithoutOtherPermissions(t *testing.T) {
	t.Parallel()
	r := watchedBySentinels(t, 1, 1)
	mustDo(t, r.Sentinels[0], "ACL", "SETUSER", "default", "-sentinel|master")
	s := throughSentinels(t, r, 1)
	s.opts.Replicas = AllReplicas
	mustRenew(t, s, acquire(t, s, "held"), lease.Held)
}
