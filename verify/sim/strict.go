package sim

import (
	"errors"
	"time"

	"github.com/redlatch/redlatch/internal/lines"
	"github.com/redlatch/redlatch/internal/redismodel"
)

// In strict games all replicas are waited for, as redisstore does with Options.Replicas: what
// a process is told of a lock counts only if the server that will be chosen has it. The world
// is rougher for it: the server fails over again and again, each time cut off from the others
// before, and the old master goes on for some of the processes as if nothing had happened. And
// the judge is stricter: a fail-over is no excuse, neither for two holders, nor for a lock that
// is gone, nor for a release that is undone.
func (p plan) waitingForReplicas() plan {
	p.strict, p.lossy, p.shares = true, true, false
	p.foreign, p.gaps = 0, false // they wait for no replica
	p.faults += 4
	return p
}

// replicas are what a server's writes go to.
type replicas struct {
	s        *server
	cutUntil int64              // nothing reaches them
	waits    time.Duration      // what the last call waited for in vain
	old      *redismodel.Server // the master of before, for those who have not heard yet
}

var errTooFew = errors.New("too few replicas have it")

// waitPatience is redisstore's.
const waitPatience = time.Second

func (r *replicas) cut(d time.Duration) { r.cutUntil = max(r.cutUntil, r.s.w.now+int64(d)) }

// have reports whether the replicas have what the process has just written; where nothing was
// written that must last, nothing is waited for.
func (r *replicas) have(p *process, must bool) bool {
	w := r.s.w
	r.waits = 0
	if !w.plan.strict || !must {
		return true
	}
	if w.now >= p.strayUntil && w.now >= r.cutUntil {
		return true
	}
	r.waits = waitPatience
	return false
}

// patience is how long the last call was kept waiting.
func (r *replicas) patience() time.Duration {
	d := r.waits
	r.waits = 0
	return d
}

// leaveOld lets the master of before go on, alone, for some processes, or for all that are
// subscribed to it if their subscriptions stay.
func (r *replicas) leaveOld(linger bool) {
	w := r.s.w
	r.old = &redismodel.Server{
		Now:         r.s.model.Now,
		Subscribers: func(channel string) int { return r.s.subscribers(channel, true) },
		Publish:     func(channel, message string) int { return r.s.publish(channel, message, true) },
	}
	r.old.Restore(r.s.model.Clone())
	for _, p := range w.procs {
		if p.strayUntil = 0; linger && w.chance(.7) {
			p.strayUntil = w.now + int64(w.between(0, 2*w.plan.maxTTL))
			// It gives back to the old one what the new one has given to claims that have left.
			p.hazy = max(p.hazy, p.strayUntil+int64(lines.Grant+time.Second))
			w.at(p.strayUntil, func() {
				if w.now >= p.strayUntil {
					p.returns()
				}
			})
		}
	}
}

// returns: the old master becomes a replica, and ends its connections.
func (p *process) returns() {
	p.strayUntil = 0
	for _, c := range append([]*conn{}, p.w.server.conns...) {
		if c.p == p && c.old {
			p.w.server.drop(c)
			p.receive(p.w.now+int64(p.delay()), func() { p.hungUp(c) })
		}
	}
}
