//go:build unix

// Package history records when clients held locks, independently of the store. [Check] finds
// violations in the records.
//
// # What a record proves
//
// A holder reads the clock, calls Held.Valid and, if it returns true, records that time as a stamp.
// An invalid lock never becomes valid again, so the holder trusted the lock from its first stamp to
// its last, including any pause in between. Nothing is assumed after the last stamp: a correct
// holder that resumes after its lease has expired writes no more stamps.
//
// The overlap check therefore needs no knowledge of pauses, and a slow machine cannot cause a false
// report. All processes read the host's CLOCK_MONOTONIC.
//
// # Overlap
//
// Two holds of a name overlap if each has its first stamp before the other's last. A lone
// stamp between two of another hold is enough.
//
// # Fences
//
// If A's first stamp precedes B's, B must have the higher fence. A stamps before its hold ends and
// B cannot acquire until then, so first stamps give the order of acquisition.
//
// # Stuck
//
// A name is stuck if it has no holder while a running process waits for longer than a limit. The
// limit must allow for the lease of a dead or paused holder. The wait is measured afresh when the
// waiter resumes, when a service outage ends, and when the store is seen to grant the lock to a
// process that is paused or about to be. Such grants happen because a paused process stays
// subscribed. Time during an outage does not count.
//
// # Needless losses
//
// A hold is lost needlessly if its process ran, and a healthy path to the service existed, from one
// TTL before its last stamp until it found the loss. [NeedlessLosses] lists such holds. A stall of the
// machine is not recorded and looks the same, so they are not violations.
//
// On ZooKeeper, that period starts 1.5 ticks earlier, because the store shortens new leases for
// that long after a fault.
//
// # False losses
//
// A loss is false if the lease that the holder had last confirmed was still running, unless data
// loss or the death of the holder's agent explains it. It is always false if the master still had
// the holder's token afterwards. A false loss before the first stamp is reported as "not owned".
//
// # Missing renewals
//
// A lock was not renewed if it expired while the service, the process and its agent were healthy.
// Unlike a needless loss, this is a violation, so it needs more evidence: stamps throughout the
// call, which a stalled machine does not produce.
//
// # Late writes
//
// Once a fenced resource has accepted a holder's write, it must accept none from an earlier holder.
//
// # Data loss
//
// A service that loses its data can grant a lock again before the previous holder has restored it.
// Only fences detect such overlaps, so they are counted separately.
//
// A failover can lose the locks of a process that does not wait for replicas, and two masters can
// grant locks until it ends. Overlaps, fences and early losses that involve such a process are not
// violations during that time. They still are among the other processes.
//
// # Shares
//
// Readers may overlap, and so may permits up to the capacity. Their fences are unordered.
//
// # Limits
//
// The order of waiters is not checked. A stall of the whole machine counts as waiting time.
package history
