// Package pgstore stores locks in PostgreSQL 10 or later. Its driver, pgx, supports only 15 or later.
//
// One row holds the whole [lease.Queue] of a name. An update reads the row, changes the queue in Go
// and writes the row if it is unchanged. Concurrent calls for one name share an update. Acquiring a
// free lock takes one statement, and so does releasing it. Calls for different names share those
// statements when they would otherwise wait for the pool. A tracer then sees one caller's context.
// One statement also passes a contended exclusive lock to its first waiter.
//
// Leases expire by the database's clock. Tickets follow that clock in microseconds, so fences keep
// increasing after a failover or a move from another store.
//
// # Durability
//
// A call reports a lock as held only after the grant has committed, on disk and on any synchronous
// standbys, even if synchronous_commit is off. A read is not enough:
//
//	A releases the lock, which grants it to B; the commit waits for an unreachable standby
//	A times out and cancels; the commit becomes visible on the primary only
//	B reads its grant
//	the standby is promoted and grants the lock to C
//
// So B writes the row before it accepts the grant, or locks it, which is logged like a write. A renewal
// writes even if it extends nothing. Without synchronous standbys, A's commit waits only for the disk,
// and B accepts the grant from that commit's notification.
//
// # Connections
//
// Locks are acquired and released through the application's pool. Because the application may
// exhaust that pool, the Store opens up to two connections for renewals and one for notifications.
// A release or a seal uses one of the two if it responds sooner than an exhausted pool. An acquire
// waits for the pool, so acquire a lock before beginning a transaction. With [Options.SingleConnection]
// the Store uses one connection for everything.
//
// A call returns when its context ends, but its statement can run for up to a second in the
// background. That keeps the connection open, and avoids a cancel request. A login also continues, so
// that a later call finds a connection.
//
// If a pooler does not support prepared statements, the Store stops using them. The application must
// disable them in its own driver if it uses [Guard], or a driver other than pgx.
//
// On the application's pool, the server can keep a plan that scans the table while it is nearly empty.
// A burst of names then slows locks until the table's next ANALYZE, so leave autovacuum on.
//
// # Work in the same database
//
// If a transaction begins with [Guard], the next holder cannot acquire the lock until it ends.
package pgstore
