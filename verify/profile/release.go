//go:build unix && release

package profile

import (
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/pgstore"
)

func postgresOptions(Endpoint) pgstore.Options { return pgstore.Options{} }

// newEtcdClient retries, because clientv3.New logs in immediately and a fault may be in progress.
func newEtcdClient(config clientv3.Config) (*clientv3.Client, error) {
	config.Username, config.Password, config.DialTimeout = user, password, 5*time.Second
	for deadline := time.Now().Add(servertest.Patience); ; time.Sleep(100 * time.Millisecond) {
		if client, err := clientv3.New(config); err == nil || time.Now().After(deadline) {
			return client, err
		}
	}
}
