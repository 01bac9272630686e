package sim

import (
	"cmp"
	"maps"
	"slices"

	"github.com/redlatch/redlatch/internal/redismodel"
)

// have are the claims that hold the name together, as the server has it, and until when.
func have(n redismodel.Name) map[string]int64 {
	shares, _ := n.Held()
	ends := make(map[string]int64, len(shares))
	for id, s := range shares {
		ends[id] = s.Ends
	}
	return ends
}

// crowd sees what has changed among those who hold the name together: each is given its share
// as a lock is given, and all of them fit.
func (j *judge) crowd(lock string, d *docket, n redismodel.Name) {
	shares, capacity := n.Held()
	for _, id := range byTicket(shares) {
		if d.shares[id] == 0 {
			j.granted(lock, d, id, shares[id].Ticket())
		}
	}
	for id := range d.shares {
		if _, still := shares[id]; !still && shares != nil && d.ended == 0 {
			d.freed = "release"
		}
	}
	d.shares = have(n)
	if used := j.used(n); used > capacity {
		j.w.fail("%d of %d are granted on %s", used, capacity, lock)
	}
}

// ended sees shares that are over and that nobody has looked after yet.
func (j *judge) ended(d *docket, n redismodel.Name) {
	d.ended = 0
	for _, ends := range have(n) {
		if ends < j.w.server.model.Now/1000 {
			d.ended++
			d.freed, d.lastHad = "expiry", ""
		}
	}
}

// used is what those take who hold the name together and whose shares are not over.
func (j *judge) used(n redismodel.Name) int {
	shares, _ := n.Held()
	used := 0
	for _, s := range shares {
		if s.Ends >= j.w.server.model.Now/1000 {
			used += int(s.Weight)
		}
	}
	return used
}

// fits reports whether the claim that waits could have the name now, with all that were there
// before it and that the server can still tell something.
func (j *judge) fits(n redismodel.Name, y *place) bool {
	if !n.Taken() {
		return true
	}
	shares, capacity := n.Held()
	if shares == nil || y.claim.Capacity() != capacity {
		return false
	}
	used := j.used(n) + y.claim.Weight()
	for _, q := range n.Waiting() {
		e, _ := n.Entry(q.ID)
		switch {
		case q.ID == y.id:
			return used <= capacity
		case !j.reaches(n, q.ID):
		case e.Need == 0:
			return false
		default:
			used += int(e.Need)
		}
	}
	return used <= capacity
}

// reaches reports whether the server takes the waiter's process for one that lives.
func (j *judge) reaches(n redismodel.Name, id string) bool {
	e, _ := n.Entry(id)
	return e.Mode == "p" || j.w.server.subscribers(e.Channel, false) > 0
}

// behindTheDead reports whether somebody stands before that place whom the server cannot tell anything.
func (j *judge) behindTheDead(n redismodel.Name, y *place) bool {
	for _, q := range n.Waiting() {
		if q.ID == y.id {
			return false
		}
		if !j.reaches(n, q.ID) {
			return true
		}
	}
	return false
}

func byTicket(shares map[string]redismodel.Share) []string {
	return slices.SortedFunc(maps.Keys(shares), func(a, b string) int { return cmp.Compare(shares[a].Ticket(), shares[b].Ticket()) })
}
