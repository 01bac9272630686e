package sim

import (
	"cmp"
	"maps"
	"slices"

	"github.com/redlatch/redlatch/internal/testing/redismodel"
)

// shareExpiries returns the expiry of each share on the server, by claim ID.
func shareExpiries(n redismodel.Name) map[string]int64 {
	shares, _ := n.Held()
	ends := make(map[string]int64, len(shares))
	for id, s := range shares {
		ends[id] = s.Ends
	}
	return ends
}

// checkShares checks each new share like an exclusive grant, and checks that the total is within
// the capacity.
func (ck *checker) checkShares(lock string, d *lockState, n redismodel.Name) {
	shares, capacity := n.Held()
	for _, id := range byTicket(shares) {
		if d.shares[id] == 0 {
			ck.granted(lock, d, id, shares[id].Ticket())
		}
	}
	for id := range d.shares {
		if _, still := shares[id]; !still && shares != nil && d.ended == 0 {
			d.freed = "release"
		}
	}
	d.shares = shareExpiries(n)
	if used := ck.used(n); used > capacity {
		ck.w.fail("granted weight %d exceeds capacity %d of %s", used, capacity, lock)
	}
}

// ended counts the expired shares that the server has not removed yet.
func (ck *checker) ended(d *lockState, n redismodel.Name) {
	d.ended = 0
	for _, ends := range shareExpiries(n) {
		if ends < ck.w.server.model.Now/1000 {
			d.ended++
			d.freed, d.lastHolder = "expiry", ""
		}
	}
}

// used returns the total weight of the unexpired shares.
func (ck *checker) used(n redismodel.Name) int {
	shares, _ := n.Held()
	used := 0
	for _, s := range shares {
		if s.Ends >= ck.w.server.model.Now/1000 {
			used += int(s.Weight)
		}
	}
	return used
}

// fits reports whether y could be granted now, along with all reachable waiters ahead of it.
func (ck *checker) fits(n redismodel.Name, y *place) bool {
	if !n.Taken() {
		return true
	}
	shares, capacity := n.Held()
	if shares == nil || y.claim.Capacity() != capacity {
		return false
	}
	used := ck.used(n) + y.claim.Weight()
	for _, q := range n.Waiting() {
		e, _ := n.Entry(q.ID)
		switch {
		case q.ID == y.id:
			return used <= capacity
		case !ck.reaches(n, q.ID):
		case e.Need == 0:
			return false
		default:
			used += int(e.Need)
		}
	}
	return used <= capacity
}

// reaches reports whether the server considers the waiter's process alive.
func (ck *checker) reaches(n redismodel.Name, id string) bool {
	e, _ := n.Entry(id)
	return e.Mode == "p" || ck.w.server.subscribers(e.Channel, false) > 0
}

// behindUnreachable reports whether an unreachable waiter is ahead of y.
func (ck *checker) behindUnreachable(n redismodel.Name, y *place) bool {
	for _, q := range n.Waiting() {
		if q.ID == y.id {
			return false
		}
		if !ck.reaches(n, q.ID) {
			return true
		}
	}
	return false
}

func byTicket(shares map[string]redismodel.Share) []string {
	return slices.SortedFunc(maps.Keys(shares), func(a, b string) int { return cmp.Compare(shares[a].Ticket(), shares[b].Ticket()) })
}
