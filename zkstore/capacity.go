package zkstore

import (
	"github.com/redlatch/redlatch/lease"
)

// Size limits, in bytes. By default, a server closes the connection on a request of 1 MiB.
const (
	maxRequest  = 1_040_000 // a node and its notifications
	maxBody     = 1_000_000 // leaves room in a request for the notifications
	maxReserved = 960_000   // leaves room for a seal, tombstones and resumed claims

	claimOverhead        = 200 // a claim's ticket and its fields other than the token
	grantOverhead        = 52  // a claim's grant time, and its ID in a notification
	notificationOverhead = 75  // a notification without the root, the name and the IDs
)

// reserve reports whether the node has room for c even after every claim is granted. A release can
// grant many claims at once, which makes the node larger.
func (u *update) reserve(c lease.Claim) bool {
	if u.reserved == 0 {
		body := u.body
		if len(u.Queue.Claims) < len(u.before) {
			body = u.encode(false)
		}
		u.reserved = len(body) + len(u.Queue.Claims)*grantOverhead +
			len(u.peers)*(notificationOverhead+len(u.sess.o.Root)+len(u.Name))
	}
	size := len(lease.Entry{Claim: c}.Token().String()) + claimOverhead + grantOverhead
	if u.reserved+size > maxReserved {
		return false
	}
	u.reserved += size
	return true
}

// evictWaiters removes up to count waiters from the end of the queue, and reports whether any
// remain. It is the last resort for releasing a lock whose stored node has no reserve.
// The evicted waiters are notified and join again.
func (n *node) evictWaiters(count int) (more bool) {
	for q := &n.Queue; len(q.Claims) > 0 && !q.Claims[len(q.Claims)-1].Held(); count-- {
		if count == 0 {
			return true
		}
		q.Claims = q.Claims[:len(q.Claims)-1]
	}
	return false
}
