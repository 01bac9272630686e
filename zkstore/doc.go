// Package zkstore keeps locks in a ZooKeeper ensemble.
//
//	store, err := zkstore.New([]string{"zk-1:2181", "zk-2:2181", "zk-3:2181"}, zkstore.Options{})
//
// A lock belongs to the session of its Store. The servers expire the session, which frees its
// locks, after [Options].Session without contact. Until then, another process can take a lock over
// with Resume. While the session is alive, the Store itself removes the claims whose TTL has passed.
//
// The whole queue of a name is one node. An update is one transaction that verifies the session,
// replaces the node if it has not changed since it was read, and notifies the affected waiters.
// A node holds about 3,000 holders and waiters, or fewer with long notes. Further requests are
// rejected. Stores delete the nodes of unused names after at least a minute, and Close spends up to
// a second on that.
//
// # Trust
//
// A follower serves reads even after it has lost the leader, so a read alone never starts or extends
// a lease. A lease counts from the send time of an acknowledged write of the same session: either
// the update itself, or a write that completed before the node was read.
//
// A write through a follower does not extend the session, however. The leader learns of a
// follower's clients only when it pings the follower, every half tick:
//
//	 0s  the client pauses; the leader will expire its session at 34s
//	18s  the client resumes and renews for 30s; the write commits
//	18s  the follower dies before the leader's next ping
//	34s  the session expires, 14s before the lease would
//
// A Store therefore sends a request every half tick, and assumes that the leader knows only of
// requests that completed a full tick before an acknowledged write was sent. It backdates a lease
// that would otherwise outlast the session. This is also why the longest TTL is two ticks less than
// the session timeout.
package zkstore
