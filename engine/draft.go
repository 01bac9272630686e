package engine

import (
	"github.com/redlatch/redlatch/driver"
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

// prepare runs the requests on old.
func (u *update) prepare(old reading) (*draft, error) {
	r, err := decode(u.name, old.Record)
	if err != nil {
		return nil, err
	}
	claimsBefore := len(r.Queue.Claims)
	u.limits = u.limitsFor(&r.Queue)
	lastTicket := r.Queue.Last
	outs := make([][]driver.Outcome, len(u.reqs))
	mustWrite := u.reservation != 0 && old.Version == u.reservation // others wait for this write
	for i, req := range u.reqs {
		req.mayApply.Store(true) // before the check, so that a caller that gives up later sees it
		if req.ctx.Err() != nil {
			continue // its caller may already have withdrawn the claim
		}
		for _, op := range req.ops {
			out, write := op(r)
			u.holds = u.holds || (out.State == lease.Held && out.Ticket <= lastTicket)
			out.Standing = waitlist.Dated(out.Standing, old.sentAt)
			out.Once, out.Repeated = out.Once && !u.repeated, u.repeated
			if u.repeated && req.leaves {
				out.Holder = nil // it may be a regular successor, but a release would take it as proof of a loss
			}
			outs[i], mustWrite = append(outs[i], out), mustWrite || write
		}
	}
	u.backoff.record(&r.Queue, outs, u.holds)
	if u.groups != nil {
		u.groups.contended.set(u.name, max(claimsBefore, len(r.Queue.Claims)) > 1)
	}
	d := &draft{update: u, old: old, queue: &r.Queue, outs: outs, mustWrite: mustWrite}
	if mustWrite {
		d.next, err = encode(r)
	}
	return d, err
}

// recordWrite records that the write is being sent, to explain a timeout.
func (d *draft) recordWrite(shared bool) {
	for _, req := range d.reqs {
		req.writeSent.Store(int64(driver.Now()))
		req.writeShared.Store(shared)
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
