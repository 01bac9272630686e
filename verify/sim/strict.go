package sim

import (
	"errors"
	"time"

	"github.com/redlatch/redlatch/internal/lines"
	"github.com/redlatch/redlatch/internal/testing/redismodel"
)

// waitingForReplicas returns the plan for strict mode, in which a write succeeds only if all
// replicas acknowledge it, as with redisstore's Options.Replicas. The master is repeatedly isolated
// and replaced, and keeps serving some processes afterward. A failover must not cause two holders,
// lose a lock or undo a release.
func (p plan) waitingForReplicas() plan {
	p.strict, p.lossy, p.shares = true, true, false
	p.foreign, p.gaps = 0, false // other libraries do not wait for replicas
	p.faults += 4
	return p
}

// replicas models the server's replication.
type replicas struct {
	s        *server
	cutUntil int64              // replication is interrupted until this time
	waits    time.Duration      // time the last call spent in a failed WAIT
	old      *redismodel.Server // former master, still used by some processes
}

var errTooFew = errors.New("too few replicas acknowledged the write")

// waitTimeout matches the WAIT timeout of redisstore.
const waitTimeout = time.Second

func (r *replicas) cut(d time.Duration) { r.cutUntil = max(r.cutUntil, r.s.w.now+int64(d)) }

// acked reports whether the replicas acknowledged p's last write. If must is false, the write need
// not be durable and acked returns true without waiting.
func (r *replicas) acked(p *process, must bool) bool {
	w := r.s.w
	r.waits = 0
	if !w.plan.strict || !must {
		return true
	}
	if w.now >= p.oldMasterUntil && w.now >= r.cutUntil {
		return true
	}
	r.waits = waitTimeout
	return false
}

// takeDelay returns and resets the time that the last call spent waiting.
func (r *replicas) takeDelay() time.Duration {
	d := r.waits
	r.waits = 0
	return d
}

// keepOldMaster keeps the former master running in isolation. If linger is true, some processes
// continue to use it.
func (r *replicas) keepOldMaster(linger bool) {
	w := r.s.w
	r.old = &redismodel.Server{
		Now:         r.s.model.Now,
		Subscribers: func(channel string) int { return r.s.subscribers(channel, true) },
		Publish:     func(channel, message string) int { return r.s.publish(channel, message, true) },
	}
	r.old.Restore(r.s.model.Clone())
	for _, p := range w.procs {
		if p.oldMasterUntil = 0; linger && w.chance(.7) {
			p.oldMasterUntil = w.now + int64(w.between(0, 2*w.plan.maxTTL))
			// The process sends releases to the old master, so unwanted grants on the new one have
			// to expire.
			p.faultyUntil = max(p.faultyUntil, p.oldMasterUntil+int64(lines.Grant+time.Second))
			w.at(p.oldMasterUntil, func() {
				if w.now >= p.oldMasterUntil {
					p.reconnect()
				}
			})
		}
	}
}

// reconnect moves the process to the new master, as when the old one is demoted and closes its
// connections.
func (p *process) reconnect() {
	p.oldMasterUntil = 0
	for _, c := range append([]*conn{}, p.w.server.conns...) {
		if c.p == p && c.old {
			p.w.server.drop(c)
			p.receive(p.w.now+int64(p.delay()), func() { p.hungUp(c) })
		}
	}
}
