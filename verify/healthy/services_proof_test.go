//go:build unix && proof

package healthy

import (
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/pgstore"
)

// hungAddress gives each process three addresses of one server. The first one that it has used hangs.
func hungAddress(t *testing.T, server string, url func(hosts string) string) deployment {
	var processes [][]*servertest.Link
	return deployment{
		open: func() driver.Store {
			var links []*servertest.Link
			var hosts []string
			for i := range 3 {
				links = append(links, servertest.NewLink(t, server, 0))
				hosts = append(hosts, links[i].Addr())
			}
			processes = append(processes, links)
			return openURL(t, url(strings.Join(hosts, ",")))
		},
		fail: func() {
			for _, links := range processes {
				links[slices.IndexFunc(links, (*servertest.Link).Used)].Block()
			}
		},
	}
}

// replaceable returns an address of the server. After replace, its open connections hang and new ones
// work, as when the address moves away from a host that has lost power.
func replaceable(t *testing.T, server string) (addr string, replace func()) {
	host := servertest.NewLink(t, server, 0)
	address := servertest.NewLink(t, host.Addr(), 0)
	return address.Addr(), func() {
		address.Switch(server)
		host.Block()
		t.Cleanup(host.Unblock) // or pgx waits 15 s to close its pool
	}
}

func postgresURL(hosts string) string {
	return "postgres://postgres@" + hosts + "/postgres?sslmode=disable"
}

// openIdlePool returns a store on a pool that is left over from a burst of the application's work.
func openIdlePool(t *testing.T, addr string) driver.Store {
	pool, err := pgxpool.New(t.Context(), postgresURL(addr)+"&pool_max_conns=16") // the default with 16 CPUs
	must(t, err)
	t.Cleanup(pool.Close)
	for range 12 {
		conn, err := pool.Acquire(t.Context())
		must(t, err)
		defer conn.Release()
	}
	s, err := pgstore.New(pool, pgstore.Options{})
	must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func postgresHung(t *testing.T) deployment {
	return hungAddress(t, servertest.Postgres(t).Addr(), postgresURL)
}

// postgresDemoted is a switchover behind one address. Open connections stay on the old primary.
func postgresDemoted(t *testing.T) deployment {
	old := servertest.Postgres(t)
	next := old.Replica()
	address := servertest.NewLink(t, old.Addr(), 0)
	return deployment{
		open: func() driver.Store { return openIdlePool(t, address.Addr()) },
		fail: func() {
			old.Query("ALTER SYSTEM SET default_transaction_read_only = on")
			old.Query("SELECT pg_reload_conf()")
			replayed := "SELECT pg_last_wal_replay_lsn() >= '" + strings.TrimSpace(old.Query("SELECT pg_current_wal_flush_lsn()")) + "'"
			servertest.Eventually(t, servertest.Patience, "replication", func() bool { return strings.TrimSpace(next.Query(replayed)) == "t" })
			next.Promote()
			address.Switch(next.Addr())
		},
	}
}

func postgresReplaced(t *testing.T) deployment {
	addr, replace := replaceable(t, servertest.Postgres(t).Addr())
	return deployment{open: func() driver.Store { return openIdlePool(t, addr) }, fail: replace}
}

func etcdHung(t *testing.T) deployment {
	return hungAddress(t, servertest.Etcd(t, servertest.EtcdConfig{}).Addrs()[0], func(hosts string) string { return "etcd://" + hosts })
}

// etcdProxy needs no fault: the proxy delays repeated keep-alives.
func etcdProxy(t *testing.T) deployment {
	addr := servertest.Etcd(t, servertest.EtcdConfig{}).Proxy()
	return deployment{open: func() driver.Store { return openURL(t, "etcd://"+addr) }, fail: func() {}}
}

func zooKeeperHung(t *testing.T) deployment {
	return hungAddress(t, servertest.ZooKeeper(t, servertest.ZooKeeperConfig{}).Addr(0), func(hosts string) string { return "zk://" + hosts })
}
