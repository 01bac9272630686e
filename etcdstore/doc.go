// Package etcdstore stores locks in an etcd cluster.
//
//	client, err := clientv3.New(clientv3.Config{
//		Endpoints:            []string{"etcd-1:2379", "etcd-2:2379", "etcd-3:2379"},
//		DialKeepAliveTime:    10 * time.Second, // disconnect from a member that hangs
//		DialKeepAliveTimeout: 2 * time.Second,
//	})
//	...
//	locks, err := redlatch.New(etcdstore.New(client, etcdstore.Options{}), redlatch.Config{})
//
// To log in with a password, use [PasswordAuth] instead of the client's Username and Password.
//
// The store supports every feature except voting: an etcd cluster is already a quorum.
//
// # Claims
//
// A claim is two keys. The liveness key is attached to the claim's own lease. The record key
// outlives that lease, and a release deletes both, so an expired lease can be told from a release.
// Safety depends on the difference, because a leader that resumes after a pause may revoke leases
// that its successor has renewed. A claim that loses its lease after a leader change therefore keeps
// its position for one more TTL, in which a live holder replaces the lease.
//
// If a process resumes a hold just as etcd acknowledges a keep-alive and revokes the lease, it learns
// of the loss only when it is notified or renews.
//
// # Order
//
// Claims are ordered by ticket, and a waiter is granted when the claims ahead of it are deleted.
// Two rules make a grant final. An expired claim or seal is deleted before anything behind it is
// granted. A claim is inserted below the last ticket only if the same transaction finds the
// exclusive holder still in place. Without the second rule:
//
//	A reads: H holds with ticket 10, W waits with ticket 20
//	H's lease expires and W is granted
//	A, which has waited longer, commits ticket 11 and is granted too
//
// # Clocks
//
// Mutual exclusion does not depend on the clients' wall clocks. Tickets, which are also fences,
// follow the clock so that they keep increasing after a restore or a move from another store. The
// last ticket is stored for at least five minutes, so fences increase as long as clocks differ by
// less than that.
//
// etcd grants no lease shorter than 1.5 times its election timeout, so a crashed holder's lock can
// outlast a shorter TTL.
//
// etcd grants leases in whole seconds, at least 2 s by default, and restarts all of them when the
// leader changes. A seal or a reservation is timed by its lease until then, and by the reader's
// clock afterwards. A seal that protects a broken holder always lasts until its lease expires.
// Locker.Reopen decides by the local clock whether that lease has expired, so call it on the host
// that made the break. While the leader is unchanged, a wrong clock moves a seal's end by about a
// second at most.
package etcdstore
