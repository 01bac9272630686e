// Package redlatch provides locks that work across processes and hosts.
//
// Locks are kept in a [driver.Store]: Redis (module redisstore), PostgreSQL (pgstore), etcd
// (etcdstore), ZooKeeper (zkstore), a local directory (package filestore) or memory (memstore).
// They behave the same in all of them, except where a store's Features say otherwise.
//
//	locks, err := redlatch.New(store, redlatch.Config{})
//	err = locks.Do(ctx, "orders/42", redlatch.Options{}, func(ctx context.Context, held *redlatch.Held) error {
//		// ctx is canceled if the lock is lost.
//	})
//
// # Guarantees
//
// A lock is a lease: it expires in the store unless it is renewed within its TTL. A [Locker] renews
// its locks in the background and cancels a lock's context before the lease can expire. It counts
// the lease from when the last acknowledged renewal was sent, allows for clock drift, and uses a
// clock that advances while the machine is suspended.
//
// A process that is paused between checking its context and writing can still write late. No lock
// service can prevent that. Send [Held.Fence], which only increases, with each write, and have the
// resource reject lower numbers. Protect money and inventory with the database's own transactions
// and unique constraints; there, the lock only avoids duplicate work.
//
// # Services
//
// Packages lockslog, lockprom and lockotel provide an [Observer] for logs, metrics and traces.
// [Locker.Shutdown] cancels waits and lets running holders finish.
//
// # Errors
//
// [ErrHeld] means that the lock has another holder, [ErrUnavailable] that the store did not
// respond, and [ErrLost] that an acquired lock was lost. Errors are wrapped in an [*Error] that
// names the operation and the lock.
package redlatch
