//go:build unix && proof

package healthy

import (
	"strings"
	"sync"
	"testing"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/client"
)

func TestTLSMismatchIsNoOutage(t *testing.T) {
	client.Silence()
	certs := servertest.Redis(t, servertest.RedisConfig{TLS: true}).Certs()
	redis := servertest.Redis(t, servertest.RedisConfig{ExtraTLS: &certs})
	etcd := servertest.Etcd(t, servertest.EtcdConfig{Members: 1, ExtraTLS: &certs})
	zk := servertest.ZooKeeper(t, servertest.ZooKeeperConfig{TLS: &certs})
	var work sync.WaitGroup
	for _, url := range []string{
		"redis://" + redis.TLSAddr(), "rediss://" + redis.Addr(),
		"redis+cluster://" + redis.TLSAddr(), "rediss+cluster://" + redis.Addr(),
		"redis+sentinel://" + redis.TLSAddr() + "/any", "rediss+sentinel://" + redis.Addr() + "/any",
		"etcd://" + etcd.TLSAddrs()[0], "etcds://" + etcd.Addrs()[0],
		"zk://" + zk.TLSAddrs()[0], "zks://" + zk.Addr(0),
		"postgres://postgres@" + servertest.Postgres(t).Addr() + "/postgres?sslmode=require",
		"mysql://root@" + servertest.MySQL(t, servertest.MySQLConfig{}).Addr() + "/test?ssl-mode=REQUIRED",
	} {
		work.Go(func() {
			scheme, _, _ := strings.Cut(url, ":")
			t.Run(scheme, func(t *testing.T) {
				locks := newLocker(t, openURL(t, url))
				var err error
				for range 3 { // a JVM's first handshake can outlast the call
					if _, err = locks.TryLock(t.Context(), "x", redlatch.Options{}); !driver.Outage(err) {
						break
					}
				}
				if err == nil || driver.Outage(err) || !strings.Contains(strings.ToUpper(err.Error()), "TLS") {
					t.Errorf("TryLock = %v, outage %v; want a TLS error that is no outage", err, driver.Outage(err))
				}
			})
		})
	}
	work.Wait()
}
