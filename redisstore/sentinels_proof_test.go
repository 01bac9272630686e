//go:build unix && proof

package redisstore

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/relay"
)

// Each call ends before the Store stops waiting for that Sentinel.
func TestShortCallsSucceedBesideASentinelThatOnlyTheClientCannotReach(t *testing.T) {
	t.Parallel()
	r := watchedBySentinels(t, 1, 3)
	unreachable := relay.Start(t, r.Sentinels[2].Addr())
	unreachable.Blackhole(true)
	s := storeVia(t, r.Sentinels[0].Addr(), r.Sentinels[1].Addr(), unreachable.Addr())

	eventually(t, "a lock", func() bool { return grants(t, s, ownName(), stragglerTimeout/2) })
}

func TestSentinelThatTheOthersCannotReachIsNotAwaited(t *testing.T) {
	t.Parallel()
	r := watchedBySentinels(t, 1, 3)
	s := throughSentinels(t, r, 3)
	run := r.Master().Info("server")["run_id"]
	r.Sentinels[2].Stop()
	defer r.Sentinels[2].Continue()

	eventually(t, "a query to end before its timeout", func() bool {
		began := time.Now()
		return len(s.querySentinels(t.Context(), run)) == 2 && time.Since(began) < stragglerTimeout
	})
}
