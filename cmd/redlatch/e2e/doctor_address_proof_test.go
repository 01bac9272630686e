//go:build unix && proof

package e2e

import (
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func TestDoctorFindsASecondServerBehindOneAddress(t *testing.T) {
	t.Parallel()
	for name, serve := range map[string]func(*testing.T) (url, addr string){
		"postgres": func(t *testing.T) (string, string) {
			s := servertest.Postgres(t)
			return s.URL(), s.Addr()
		},
		"mysql": func(t *testing.T) (string, string) {
			s := servertest.MySQL(t, servertest.MySQLConfig{})
			return s.URL(), s.Addr()
		},
		"etcd": func(t *testing.T) (string, string) {
			addr := servertest.Etcd(t, servertest.EtcdConfig{Members: 1}).Addrs()[0]
			return "etcd://" + addr, addr
		},
		"zookeeper": func(t *testing.T) (string, string) {
			addr := servertest.ZooKeeper(t, servertest.ZooKeeperConfig{}).Addr(0)
			return "zk://" + addr + "/locks", addr
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			first, firstAddr := serve(t)
			second, secondAddr := serve(t)
			both := strings.Replace(first, firstAddr, balanced(t, firstAddr, secondAddr), 1)
			needsStorage := name != "etcd"
			if needsStorage {
				wantContains(t, waitForCheck(t, both, "address", "ok").reason, "not been used yet")
			}
			start(t, first, "run", "x", "--", "true").want(0)
			wantContains(t, waitForCheck(t, first, "address", "ok").reason, "see the test lock")
			wantSecondServer(t, both, "address")
			if needsStorage {
				wantContains(t, waitForCheck(t, second, "lock", "ok").reason, "does not exist yet")
			}
			start(t, second, "run", "x", "--", "true").want(0)
			wantSecondServer(t, both, "address")
		})
	}
}

func TestDoctorDoesNotTakeAStaleStandbyForASecondServer(t *testing.T) {
	t.Parallel()
	primary := servertest.Postgres(t)
	standby := primary.Replica()
	standby.Query("SELECT pg_wal_replay_pause()")
	start(t, primary.URL(), "run", "x", "--", "true").want(0) // the standby lacks even the table
	both := strings.Replace(primary.URL(), primary.Addr(), balanced(t, primary.Addr(), standby.Addr()), 1)
	waitForCheck(t, both, "address", "unknown")
	waitForCheck(t, primary.Bouncer(t), "address", "ok")
	wantContains(t, waitForCheck(t, primary.URL()+"&ttl=90s", "fail-over", "warn").reason, "a job with a TTL of 1m30s survives an outage of about")
}

func TestDoctorAcceptsOneAddressForAllMembers(t *testing.T) {
	t.Parallel()
	members := servertest.Etcd(t, servertest.EtcdConfig{Members: 3}).Addrs()
	waitForCheck(t, "etcd://"+balanced(t, members...), "address", "ok")
}
