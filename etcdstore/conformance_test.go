//go:build unix

package etcdstore

import (
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/drivertest"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func TestConformance(t *testing.T) {
	t.Parallel()
	drivertest.Run(t, "etcdstore", func(t *testing.T) func() driver.Store {
		client := newClient(t, servertest.Etcd(t, servertest.EtcdConfig{}).Addrs()...)
		return func() driver.Store { return New(client, Options{}) }
	})
}

func newClient(t *testing.T, addrs ...string) *clientv3.Client {
	t.Helper()
	return newClientWith(t, clientv3.Config{Endpoints: addrs})
}

func newClientWith(t *testing.T, config clientv3.Config) *clientv3.Client {
	t.Helper()
	config.Logger, config.DialTimeout = zap.NewNop(), servertest.Patience
	client, err := clientv3.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}
