package engine

import (
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/record"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

// A reading is a record whose clock was read after sentAt.
type reading struct {
	Record

	sentAt lease.Instant
}

// A draft is a record with an update's requests applied.
type draft struct {
	*update

	old       reading
	queue     *lease.Queue
	outs      [][]driver.Outcome
	mustWrite bool // outs is valid only once next has replaced old
	next      Record
}

// prepare returns the draft that results from old. It also adapts the update to what it finds there.
func (u *update) prepare(old reading) (*draft, error) {
	r, err := decode(u.name, old.Record)
	if err != nil {
		return nil, err
	}
	before := queueSummary{claims: len(r.Queue.Claims), lastTicket: r.Queue.Last}
	u.limits = u.limitsFor(&r.Queue)
	outs, needsWrite := u.runRequests(r, old.sentAt)
	u.adaptRetries(before, &r.Queue, outs)

	othersAwaitWrite := u.reservation != 0 && old.Version == u.reservation
	d := &draft{update: u, old: old, queue: &r.Queue, outs: outs, mustWrite: needsWrite || othersAwaitWrite}
	if d.mustWrite {
		d.next, err = encode(r)
	}
	return d, err
}

// runRequests applies the requests to r, whose read was sent at sentAt. It returns the outcomes of each.
func (u *update) runRequests(r *record.Record, sentAt lease.Instant) (outs [][]driver.Outcome, needsWrite bool) {
	outs = make([][]driver.Outcome, len(u.reqs))
	for i, req := range u.reqs {
		req.mayApply.Store(true) // before the check, so that a caller that gives up later sees it
		if req.ctx.Err() != nil {
			continue // its caller may already have withdrawn the claim
		}
		for _, op := range req.ops {
			out, write := op(r)
			out.Standing = waitlist.Dated(out.Standing, sentAt)
			out.Once = out.Once && !u.repeated
			out.Repeated = u.repeated
			if u.repeated && req.leaves {
				out.Holder = nil // it may be a regular successor, but a release would take it as proof of a loss
			}
			outs[i] = append(outs[i], out)
			needsWrite = needsWrite || write
		}
	}
	return outs, needsWrite
}

// A queueSummary describes a queue before the requests have changed it.
type queueSummary struct {
	claims     int
	lastTicket uint64
}

// adaptRetries sets the backoff of the update's next attempts, and whether the name counts as contended.
func (u *update) adaptRetries(before queueSummary, q *lease.Queue, outs [][]driver.Outcome) {
	for _, outsOfRequest := range outs {
		for _, out := range outsOfRequest {
			wasHolder := out.State == lease.Held && out.Ticket <= before.lastTicket
			u.holds = u.holds || wasHolder
		}
	}
	u.backoff.record(q, outs, u.holds)
	if u.groups != nil {
		u.groups.contended.set(u.name, max(before.claims, len(q.Claims)) > 1)
	}
}

// A writeKind says whether a write has the records of other names too.
type writeKind int

const (
	ownWrite writeKind = iota
	groupWrite
)

// markSent notes on each request that its write is being sent, to explain a timeout.
func (d *draft) markSent(kind writeKind) {
	for _, req := range d.reqs {
		req.writeSent.Store(int64(driver.Now()))
		req.writeShared.Store(kind == groupWrite)
	}
}

// complete returns the outcomes of a draft that has been written or needs no write.
func (d *draft) complete() [][]driver.Outcome {
	if d.mustWrite {
		d.responses.Add(1)
		d.memos.add(d.next, d.old.sentAt, d.queue)
		d.scheduleSweep(d.writes.Add(1))
	}
	d.waiting.Compare(d.name, d.queue)
	return d.outs
}
