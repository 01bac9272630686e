// Package redlatch provides locks that work across processes and hosts.
//
// This program needs no server. However many copies of it run on a host, one works at a time:
//
//	package main
//
//	import (
//		"context"
//		"fmt"
//		"log"
//
//		"github.com/redlatch/redlatch"
//		"github.com/redlatch/redlatch/filestore"
//	)
//
//	func main() {
//		store, err := filestore.New("/tmp/locks", filestore.Options{})
//		if err != nil {
//			log.Fatal(err)
//		}
//		locks, err := redlatch.New(store, redlatch.Config{})
//		if err != nil {
//			log.Fatal(err)
//		}
//		err = locks.Do(context.Background(), "orders/42", redlatch.Options{}, func(ctx context.Context, held *redlatch.Held) error {
//			fmt.Println("one worker at a time, fence", held.Fence())
//			return ctx.Err() // your work goes here; ctx ends if the lock is lost
//		})
//		if err != nil {
//			log.Fatal(err)
//		}
//	}
//
// To lock across hosts, replace the store with one for a server, such as Redis (module redisstore)
// or PostgreSQL (pgstore). Package stores opens any store from a URL, and memstore is for tests.
// Locks behave the same in every [driver.Store], except where its Features say otherwise.
//
// # Start here
//
// Most applications need only these names:
//
//   - [New] returns a [Locker]. Create one and share it among your goroutines.
//   - [Locker.Do] waits for a lock, calls a function and releases the lock.
//   - [Locker.TryLock] returns [ErrHeld] instead of waiting, and [Locker.Lock] waits. After either,
//     call [Held.Unlock].
//   - [Held.Context] ends if the lock is lost. Stop working when it does.
//   - [Held.Fence] lets a database reject the writes of a former holder.
//   - [Options] limits the wait, and selects a read lock, a semaphore or reentrancy.
//   - [Locker.LockAll] acquires several locks without deadlock.
//   - [Escape] makes any text valid in a name. [Locker.Lock] states the rules for names.
//   - [Locker.Close] releases the remaining locks when the program ends.
//
// Other packages build on these: once runs a job once per day or other window, jobs adds pauses and
// a history, elect chooses a leader, flight fills a cache, and fence checks fences.
//
// The other names serve three narrower purposes:
//
//   - Tools for operators use [Locker.Inspect], [Locker.Names], [Locker.Break], [Locker.Reopen] and
//     [Taken].
//   - Programs that pass a lock to another process use [Held.Token], [Locker.Resume] and
//     [Locker.Release].
//   - Packages that build on locks, such as once and fence, use [Held.Seal], [Locker.Unseal],
//     [Locker.RemoveSeal], [Held.WithToken], [Held.Digest] and [Held.MarkLost].
//
// # Seals
//
// A seal is a record in the store that keeps a name from being acquired for a set time, although
// nobody holds the lock. It needs no renewal, and it outlives the process that set it. A name is
// sealed in three ways:
//
//   - [Held.Seal] releases a lock and leaves a seal with a small value. Package once uses this to
//     record that a job is done.
//   - A release before [Options].HoldAtLeast has passed leaves a seal for the rest of that time.
//   - [Locker.Break] leaves a seal until the former holder has stopped or its lease has expired. An
//     operator can ask for a longer one.
//
// [Locker.Lock] waits for a seal to end, and [Locker.TryLock] returns [ErrSealed]. Any lock can be
// broken, so treat ErrSealed as "busy", like [ErrHeld], even if your program sets no seals.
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
// [ErrHeld] means that the lock has another holder, and [ErrSealed] that it has a seal.
// [ErrUnavailable] means that the store did not respond, and [ErrLost] that an acquired lock was
// lost. Errors are wrapped in an [*Error] that names the operation and the lock.
package redlatch
