package redisstore

import (
	"context"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// operations are the atomic server operations. [scripts] implements them with Lua, and [transactions]
// without.
//
// The keys are those of keyspace.keys, in order. A join may have the floor as an additional key.
type operations interface {
	// over returns the same operations on another connection to the server.
	over(client conn) operations

	join(ctx context.Context, keys []string, j joinRequest) (reply, error)
	leave(ctx context.Context, keys []string, l leaveRequest) (reply, error)

	// renew returns a reply or an error for each renewal.
	renew(ctx context.Context, all []renewal) ([]reply, []error)

	inspect(ctx context.Context, keys []string) (lease.Queue, error)

	// record updates the set of names that a process uses, and reports whether the set existed. If
	// not, the process must rewrite it.
	record(ctx context.Context, index, record string, r entries) (there bool, err error)

	// list lists names that are sealed or outlive their process.
	list(ctx context.Context, key string, names []listing) error
}

type joinRequest struct {
	lease.Claim

	channel, marker string // of the subscription
	taken           bool   // the name is probably held, so skip the fast path
}

// plain reports whether the join can use the fast path in scripts/acquire.lua.
func (j joinRequest) plain() bool {
	return j.Mode == lease.Exclusive && j.Fence == 0 && j.Room == 0 && !j.taken
}

type leaveRequest struct {
	id       string
	only     string // if set, remove only a holder with this ticket
	remember string // write the tombstone: no, absent (if the claim is not found), always
	lasting  bool   // the claim may be a holder, so wait for replicas
	seal     lease.Seal
	foreign  bool   // leave gaps for clients that poll
	news     string // the channel for break notifications
}

// sealText returns the stored form of the seal, or "" if there is none.
func (l leaveRequest) sealText() string {
	if l.seal.Closed() || l.broken() {
		return sealText(l.seal)
	}
	return ""
}

// own reports whether the claim's owner is releasing it.
func (l leaveRequest) own() bool { return l.only == "" && !l.broken() }

// broken reports whether an operator is removing the claim.
func (l leaveRequest) broken() bool { return l.seal.By != "" }

type renewal struct {
	keys  []string
	token lease.Token
	ttl   time.Duration
	fence uint64
}

type entries struct {
	process     string
	life        time.Duration
	add, remove []string
}

// A listing is a name and how long Names must include it.
type listing struct {
	name string
	life time.Duration
}
