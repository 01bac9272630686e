package engine

import (
	"hash/maphash"
	"sync/atomic"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// A memo is a record that this Store wrote, and whose only claim holds the lock. That claim's release
// swaps it without a Load. If the version is unchanged, nobody has been granted the lock since.
//
// The memo's clock is old, so it must not date a lease or a seal.
type memo struct {
	reading

	holder string
	until  lease.Instant // the end of the holder's lease
}

// memoSlots exceeds the number of names that a process usually holds.
const memoSlots = 1024

// memos has one memo for each hash of a name. A collision costs a Load.
type memos [memoSlots]atomic.Pointer[memo]

var seed = maphash.MakeSeed()

func (all *memos) of(name string) *atomic.Pointer[memo] {
	return &all[maphash.String(seed, name)%uint64(len(all))]
}

// add records a successful write of q.
func (all *memos) add(rec Record, sentAt lease.Instant, q *lease.Queue) {
	if len(q.Claims) == 1 && q.Claims[0].Held() {
		c := &q.Claims[0]
		all.of(rec.Name).Store(&memo{Record: rec, sentAt: sentAt, holder: c.ID, until: sentAt.Add(c.Expires.Sub(q.Now))})
	}
}

// take removes the name's memo, and returns it if the only request is its holder's release.
func (all *memos) take(name string, reqs []*request) *memo {
	m := all.of(name).Swap(nil)
	if m == nil || m.Name != name || len(reqs) != 1 || reqs[0].releases != m.holder || driver.Now() >= m.until {
		return nil
	}
	return m
}
