package etcdstore

import (
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch/lease"
)

// Guard returns a comparison that makes the caller's transaction succeed only while a lock is held.
// Pass Held.StoreName and Held.Token:
//
//	client.Txn(ctx).If(guard).Then(clientv3.OpPut("orders/42", "shipped")).Commit()
//
// If the response's Succeeded is false, the lock was lost and nothing was written.
// etcd compares and writes atomically, so the write cannot be late. Guard fails if token is invalid.
func (s *Store) Guard(name, token string) (clientv3.Cmp, error) {
	t, err := lease.ParseToken(token)
	if err != nil {
		return clientv3.Cmp{}, err
	}
	return clientv3.Compare(clientv3.Value(s.keyspace(name).alive(t)), "=", token), nil
}
