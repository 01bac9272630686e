package sim

import (
	"errors"
	"time"

	"github.com/redlatch/redlatch/internal/lines"
	"github.com/redlatch/redlatch/internal/testing/redismodel"
	"github.com/redlatch/redlatch/lease"
)

// This file imitates restart.go and restore.go of redisstore. Holders find a restart by polling, which
// is the slowest way, and joins find it only by a missing script.

// withOnlyRestarts returns a plan whose only faults are restarts without data. No process is newer
// than the server, so no lock may have two holders.
func (p plan) withOnlyRestarts() plan {
	p.onlyRestarts, p.lossy, p.shares = true, true, false
	p.foreign, p.gaps, p.lost, p.late = 0, false, 0, 0
	p.faults++
	return p
}

// An instance is one run of the server.
type instance struct {
	started   int64 // in true time
	hasScript bool  // a client has loaded the script that acquires locks
	evicted   bool  // it may have forgotten a ticket
}

// uptime returns a difference of whole seconds, as Redis does.
func (s *server) uptime() time.Duration {
	return time.Duration(s.w.now).Truncate(time.Second) - time.Duration(s.instance.started).Truncate(time.Second)
}

var errRestarted = errors.New("the server has just restarted")

// identify records the server's instance. If that has changed, the process checks its holds, and
// leaves other processes the time to do so.
func (p *process) identify() {
	s := p.w.server
	if p.instance == s.instance {
		return
	}
	p.instance = s.instance
	if s.uptime() < lines.RestoreWindow {
		p.graceEnd = p.clock().Add(lines.RestoreGrace)
	}
	p.after(p.delay(), func() {
		for _, wk := range p.workers {
			if wk.hold != nil {
				wk.hold.probe()
			}
		}
	})
}

// admit reports whether a join that has reached the server may run.
func (p *process) admit() bool {
	if !p.w.plan.restores {
		return true
	}
	server := p.w.server.instance
	if !server.hasScript {
		p.identify()
	}
	if p.graceEnd != 0 && p.clock() < p.graceEnd {
		return false
	}
	server.hasScript = true
	return true
}

// postponedJoin records a join that admit has refused. If the join would have confirmed a grant, that
// grant can expire. The server then takes the process for hung, and removes its waiters.
func (ck *checker) postponedJoin(p *process, lock string, c lease.Claim) {
	p.disturbed()
	d := ck.lockState(lock)
	if hasGrant := d.holder == c.ID || d.shares[c.ID] != 0; hasGrant {
		p.faultyUntil = max(p.faultyUntil, ck.w.now+int64(min(c.TTL, lines.Grant)))
	}
}

// watchRestarts asks for the server's instance twice a second.
func (p *process) watchRestarts() {
	p.after(500*time.Millisecond, func() {
		if !p.w.server.down && !p.isCut() {
			p.identify()
		}
		if !p.w.checker.resting {
			p.watchRestarts()
		}
	})
}

// probe checks the hold with the shortest renewal, which extends no trust. Unlike the root package,
// it does not delay the release, so restores and releases race more often.
func (h *hold) probe() {
	p := h.wk.p
	if h.over || p.w.plan.shares {
		return
	}
	h.renewOrRestore(10*time.Millisecond, time.Second, func(st lease.Standing, _ int, err error) {
		switch {
		case h.over:
		case err != nil:
			p.after(100*time.Millisecond, h.probe)
		case st.State != lease.Held:
			h.apply(h.keeper.Gone(p.clock(), lease.Loss{Why: lease.Vanished}))
		}
	})
}

// renewOrRestore renews the hold, and restores it if the server has lost it in a restart.
func (h *hold) renewOrRestore(ttl, timeout time.Duration, done func(st lease.Standing, epoch int, err error)) {
	p, proof, heldIn := h.wk.p, h.keeper.Proof(), h.epoch
	p.renew(h.name, h.id, h.ticket, ttl, timeout, func(st lease.Standing, epoch int, err error) {
		free := err == nil && st.State == lease.Gone && st.Holder == nil
		if !free || !p.w.plan.restores || h.weight < lease.Whole || h.capacity < lease.Whole {
			done(st, epoch, err)
			return
		}
		h.restore(proof, func(restored bool) {
			if !restored {
				h.missed = epoch != heldIn
				done(st, epoch, nil)
				return
			}
			p.renew(h.name, h.id, h.ticket, ttl, timeout, done)
		})
	})
}

// restore reads the server's uptime and clock, and then writes the hold again.
func (h *hold) restore(proof lease.Proof, done func(restored bool)) {
	p, s := h.wk.p, h.wk.p.w.server
	sentAt := p.clock()
	var uptime time.Duration
	var clock time.Time
	var evicted bool
	p.call(time.Second, func() func() {
		u, now, e := s.uptime(), time.UnixMicro(s.clock()), s.instance.evicted
		return func() { uptime, clock, evicted = u, now, e }
	}, func(err error) {
		if err != nil || evicted || !lines.MayRestore(proof, uptime, p.clock()) {
			done(false)
			return
		}
		roundTrip := p.clock().Sub(sentAt)
		r := redismodel.Restoration{
			ID: h.id, Token: token(h.id, h.ticket), Ticket: h.ticket,
			Expires: clock.Add(proof.Expires.Sub(sentAt)).UnixMilli(), Deadline: clock.Add(lines.RestoreWindow - uptime).UnixMilli(),
		}
		epoch := s.epoch
		var restored bool
		p.call(time.Second, func() func() {
			var holds bool
			s.do(p, h.name, func(m *redismodel.Server) {
				missing := !m.Name(h.name).Taken()
				holds = m.RestoreHold(h.name, r)
				if holds && missing && m == &s.model && epoch == s.epoch {
					p.w.checker.restoredHold(h, proof, roundTrip)
				}
			})
			return func() { restored = holds }
		}, func(err error) { done(restored && err == nil) })
	})
}

// restoredHold checks that a restored lock lasts as long as its holder's trust, and no longer than its
// lease and a round trip. granted checks its ticket, and that it was not released.
func (ck *checker) restoredHold(h *hold, proof lease.Proof, roundTrip time.Duration) {
	w := ck.w
	w.result.Restored++
	left := time.Duration(w.server.model.TTL(h.name)) * time.Millisecond
	rest := time.Duration(h.wk.p.when(proof.Expires) - w.now)
	drift := lease.Drift(h.keeper.TTL())
	if left < rest-drift || left > rest+roundTrip+drift+ck.stretched {
		w.fail("%s was restored for %v, although %v of its lease remained", h.name, left, rest)
	}
}
