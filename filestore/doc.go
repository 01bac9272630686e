// Package filestore keeps locks in a directory shared by the processes of one host. It needs no
// server, and a lock is freed as soon as its holder crashes.
//
// # Guarantees
//
// [lease.Queue] decides which claims hold a lock, so the store supports FIFO order, all modes,
// seals and fences. Two kinds of kernel locks (flock) protect the directory:
//
//   - Each Store keeps its own liveness file locked. A claim, held or waiting, is bound to the
//     Store that joined it, and is removed as soon as another Store finds that file unlocked.
//     The kernel unlocks it however the process exits. Process IDs are not used, so their
//     reuse is harmless. With Options.Detached, a held claim is not bound to any process: it
//     lasts until its lease expires, or until it is released by a process that has the
//     claim's token.
//   - An update holds one of 64 permanent shard lock files for a few microseconds. It replaces
//     the name's state file atomically, by rename, so a process that is killed at any point
//     leaves either the old state or the new one.
//
// As in every store, a claim also ends when its lease expires. Leases use a host-wide clock that
// keeps running during suspend. A process that is alive but stopped (by SIGSTOP, a debugger or a
// frozen container) therefore loses its lock after the TTL. Plain flock would keep the lock, but a
// stopped process could then block all others indefinitely, even though its own context reports the
// hold as lost when it resumes. Use the fence to reject its late writes.
//
// Fences increase across crashes, restarts and reboots. They follow the wall clock in microseconds,
// and never fall below the last fence recorded in the name's file or its shard's lock file. They
// need no fsync: if a power failure loses the files, the clock is still ahead of all earlier
// fences. A fence can decrease only if files are lost and the clock is also set back. Seals must
// survive a machine crash, so they are synced. A reboot ends the claims of processes, but a detached
// claim lasts until its lease expires by the wall clock.
//
// Root's default directory, /run/lock/redlatch, is cleared at boot, so its seals are also stored in
// /var/lib/redlatch-seals; see [Store.SealDir].
//
// # Shared hosts
//
// A directory belongs to one user. New rejects a directory that another user owns or can write to;
// only root is trusted. On Unix, it also rejects one that another user could replace through an
// ancestor. It creates directories with mode 0700.
// Other users therefore cannot read tokens, release locks or forge holds. The Store rejects
// symbolic links, special files and other users' files in place of its regular files.
//
// # Child processes
//
// Child processes inherit none of the Store's files, so a daemon started under a lock does not keep
// it. To let a child keep the lock, pass it [Store.Lifeline]. For example, a guard process can hold
// it until it has terminated the command of a killed wrapper.
//
// # Failures
//
// On a full disk, acquisitions fail. Renewals and releases use reserved space, unless another
// program takes it first; acquisitions then fail until the reserve is restored.
//
// A new record replaces the old one only when it is complete, and a corrupt record blocks its lock.
// If the directory is removed or moved, its locks are lost, and every Store continues in a new one.
//
// # Windows
//
// Shards are locked with LockFileEx. A Store is alive while its liveness file is open for writing,
// which lasts as long as any duplicate of the handle. Access control lists take the place of modes:
// New creates directories for the user alone, and trusts SYSTEM and administrators as it does root.
//
// There are no notifications. Waiters poll at least every 20ms, and a holder learns of a break at its
// next renewal. If another program has a file open, a call waits a few seconds for it and then fails.
//
// # Limits
//
// Mutual exclusion applies to one host only. New rejects file systems that other hosts may share,
// where it can detect them (by type on Linux, by MNT_LOCAL on macOS and FreeBSD, and network drives on
// Windows), and directories that are in use under another boot ID. On an overlay file system, locks
// apply only within the container. Deleting files in the directory breaks held locks.
//
// A process that is stopped during an update blocks the other names of that shard, so their holders
// cannot renew until it continues. Each lock takes a file, about 4 KiB, which every renewal rewrites.
// Cleanup can delay Close by 250 ms.
//
// # Directory layout
//
//	lock-00 … lock-3f  locked during updates; each stores the highest ticket of its deleted names
//	names/             one file per name in use: see record.go
//	copies/            the names whose archived seals are also in names/: see archive.go
//	alive/             one file per Store, locked while the Store is alive
//	wake/              one pipe per Store, for notifications about its claims
//	boot               the ID of the last boot in which the directory was used
//	swept              the time of the last cleanup, and its position if it was interrupted
//	spare              space reserved for renewals and releases on a full disk
package filestore
