//go:build unix

package e2e

import (
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// balanced returns the address of a load balancer that uses its servers in turn.
func balanced(t *testing.T, addrs ...string) string {
	link := servertest.NewLink(t, addrs[0], 0)
	link.Balance(addrs...)
	return link.Addr()
}

func wantSecondServer(t *testing.T, store, check string) {
	t.Helper()
	wantContains(t, waitForCheck(t, store, check, "fail").reason, "several servers")
}

func TestDoctorFindsASecondRedisBehindOneAddress(t *testing.T) {
	t.Parallel()
	url, servers := redlockURL(t, 3)
	first, second := servers[0].Addr(), servertest.Redis(t, servertest.RedisConfig{}).Addr()
	wantContains(t, waitForCheck(t, "redis://"+balanced(t, first, first), "address", "ok").reason, "see the test lock")
	both := balanced(t, first, second)
	wantSecondServer(t, "redis://"+both, "address")
	wantSecondServer(t, "redis://"+both+"?plain=true", "address")
	wantSecondServer(t, strings.Replace(url, first, both, 1), "address of "+both)
}

func TestDoctorDoesNotTakeAStaleRedisReplicaForASecondServer(t *testing.T) {
	t.Parallel()
	master, replica := servertest.Redis(t, servertest.RedisConfig{}), servertest.Redis(t, servertest.RedisConfig{})
	cut := servertest.NewLink(t, master.Addr(), 0)
	cut.Block()
	do(t, replica, "REPLICAOF "+strings.Replace(cut.Addr(), ":", " ", 1))
	// A store repeats a rejected call on a new connection, so most probes reach the master in the end.
	p := doctor(t, "redis://"+balanced(t, master.Addr(), replica.Addr()), "--json", "--watch", "0.1")
	if got := checksOf(t, p)["address"]; got.result == "fail" {
		t.Errorf("address = %+v, want no second server", got)
	}
}
