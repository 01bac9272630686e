// Package lease implements redlatch's locking rules as pure state machines.
//
// A [Queue] decides who holds a lock. Weighted claims are ordered by ticket, and a claim is granted
// when it and all claims ahead of it fit within the capacity. A [Keeper] decides how long a holder
// may trust its lease, when to renew it, and when and why it is lost.
//
// The package reads no clock, performs no I/O and starts no goroutines. Callers pass the store's
// time to a Queue and the holder's time to a Keeper. These have different types, [time.Time] and
// [Instant], so that they cannot be compared by mistake. The stores, the conformance suite and the
// simulator all use this code.
package lease
