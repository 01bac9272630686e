package docs

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/etcdstore"
)

// The etcd example in the manual.
var _ = guardedOnEtcd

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
