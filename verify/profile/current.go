//go:build unix && !release

package profile

import (
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch/etcdstore"
	"github.com/redlatch/redlatch/pgstore"
)

// This file uses API that 4f52051 lacks. Package variant builds releases with release.go instead.

func postgresOptions(e Endpoint) pgstore.Options {
	return pgstore.Options{SingleConnection: e.Name == singleEndpoint}
}

func newEtcdClient(config clientv3.Config) (*clientv3.Client, error) {
	config.DialOptions = etcdstore.PasswordAuth(user, func() (string, error) { return password, nil })
	return clientv3.New(config)
}
