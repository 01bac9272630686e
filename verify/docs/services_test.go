package docs

import (
	"context"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/etcdstore"
	"github.com/redlatch/redlatch/zkstore"
)

// The etcd and ZooKeeper examples in the manual.
var _ = []any{onEtcd, guardedOnEtcd, onZooKeeper}

func onEtcd() (driver.Store, error) {
	client, err := clientv3.New(clientv3.Config{
		Endpoints:            []string{"etcd-1:2379", "etcd-2:2379", "etcd-3:2379"},
		DialKeepAliveTime:    10 * time.Second, // disconnect from a member that hangs
		DialKeepAliveTimeout: 2 * time.Second,
	})
	if err != nil {
		return nil, err
	}
	return etcdstore.New(client, etcdstore.Options{}), nil
}

func guardedOnEtcd(ctx context.Context, client *clientv3.Client, store *etcdstore.Store, held *redlatch.Held) error {
	guard, err := store.Guard(held.StoreName(), held.Token())
	if err != nil {
		return err
	}
	done, err := client.Txn(ctx).If(guard).Then(clientv3.OpPut("orders/42", "shipped")).Commit()
	if err == nil && !done.Succeeded {
		err = redlatch.ErrLost // nothing was written
	}
	return err
}

func onZooKeeper(password string) (driver.Store, error) {
	return zkstore.New([]string{"zk-1:2181", "zk-2:2181", "zk-3:2181"}, zkstore.Options{
		User: "worker", Password: password, // makes the nodes private to this user
	})
}
