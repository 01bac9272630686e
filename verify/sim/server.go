package sim

import (
	"time"

	"github.com/redlatch/redlatch/internal/lines"
	"github.com/redlatch/redlatch/internal/testing/redismodel"
	"github.com/redlatch/redlatch/lease"
)

// server is the simulated Redis server, with its clock and subscriber connections. Each script runs
// atomically in one step.
type server struct {
	w     *world
	model redismodel.Server
	ppm   int64 // clock drift in parts per million
	off   int64 // clock offset in nanoseconds
	down  bool

	instance *instance

	// epoch counts the events that invalidate leases: data loss and forward clock steps.
	// Conflicting holds may overlap only if their epochs differ.
	epoch int

	conns []*conn

	replicas replicas

	queues map[string]*lease.Queue // used if plan.shares is set
}

// conn is a subscriber connection. The server considers it alive until it is dropped.
type conn struct {
	p        *process
	id       uint64
	channels [3]string // process, marker and broadcast channels
	present  bool      // the server has the subscription
	broken   bool      // messages are no longer delivered
	old      bool      // connected to a former master
	last     int64     // delivery time of the last message
}

func newServer(w *world) *server {
	s := &server{w: w, ppm: w.rand.Int64N(8001) - 4000, queues: make(map[string]*lease.Queue)}
	s.replicas.s = s
	s.instance = &instance{started: -int64(time.Hour)}
	s.model.Subscribers = func(channel string) int { return s.subscribers(channel, false) }
	s.model.Publish = func(channel, message string) int { return s.publish(channel, message, false) }
	return s
}

// clock returns the server time in Unix microseconds. Runs start on 1 December 2026.
func (s *server) clock() int64 {
	return 1_796_083_200_000_000 + (s.w.now+s.w.now/1_000_000*s.ppm+s.off)/1000
}

// subscribers counts a channel's subscribers on the current or the old master.
func (s *server) subscribers(channel string, old bool) int {
	n := 0
	for _, c := range s.conns {
		if c.present && c.old == old && (c.channels[0] == channel || c.channels[1] == channel || c.channels[2] == channel) {
			n++
		}
	}
	return n
}

func (s *server) publish(channel, message string, old bool) int {
	n := 0
	for _, c := range s.conns {
		if !c.present || c.old != old || c.channels[0] != channel && c.channels[1] != channel && c.channels[2] != channel {
			continue
		}
		n++
		if c.broken || c.p.isCut() {
			c.broken = true // losing data breaks the connection
			c.p.onLostMessage(message)
			continue
		}
		c.last = max(c.last, s.w.now+int64(c.p.delay()))
		epoch := s.epoch
		c.p.receive(c.last, func() {
			if c.broken || c.p.sub != c {
				c.p.onLostMessage(message)
				return
			}
			c.p.onMessage(message, epoch)
		})
	}
	for _, p := range s.w.procs {
		if n == 0 && p.channel == channel { // a process that has polled keeps its grant without a subscription
			p.onLostMessage(message)
		}
	}
	return n
}

// do applies one call and runs the checker. p is nil for clients of other libraries.
func (s *server) do(p *process, lock string, call func(m *redismodel.Server)) {
	if old := s.replicas.old; old != nil && p != nil && s.w.now < p.oldMasterUntil {
		old.Now = s.clock()
		call(old)
		return
	}
	s.model.Now = s.clock()
	s.w.checker.before(lock)
	call(&s.model)
	s.w.checker.after(lock)
}

// step moves the server clock.
func (s *server) step(by time.Duration) {
	s.off += int64(by)
	if by > 0 {
		s.newEpoch(false)
		// An unconfirmed grant now expires early, and its process then loses its queue positions.
		s.w.checker.faultyUntil = max(s.w.checker.faultyUntil, s.w.now+int64(lines.Grant))
		return
	}
	s.w.checker.stretched += -by // leases and waits last correspondingly longer
}

// newEpoch invalidates all earlier leases.
func (s *server) newEpoch(restored bool) {
	s.epoch++
	s.w.checker.newEpoch(restored)
}

// restart takes the server down temporarily, optionally discarding its data.
func (s *server) restart(losesData bool, downtime time.Duration) {
	if s.down {
		return
	}
	s.down = true
	s.dropAll(false)
	s.w.after(downtime, func() {
		s.down = false
		s.instance = &instance{started: s.w.now}
		if losesData {
			s.model.Restore(nil)
			s.queues = make(map[string]*lease.Queue)
			s.newEpoch(false)
		}
		s.w.tracef("server restarted")
	})
}

// failOver promotes a replica, which has its own clock and lacks the writes made during lag. If
// linger is true, subscriptions stay on the old master, which still responds to pings.
func (s *server) failOver(lag time.Duration, linger bool) {
	replica := s.model.Clone()
	s.replicas.cut(lag)
	s.w.after(lag, func() {
		if s.down {
			return
		}
		if s.w.plan.strict {
			s.replicas.keepOldMaster(linger)
		}
		s.model.Restore(replica)
		s.instance = &instance{started: -int64(time.Hour)}
		s.off += int64(s.w.between(0, 5*time.Millisecond))
		s.dropAll(linger)
		if s.w.plan.strict {
			s.w.checker.newEpoch(true) // the epoch number is unchanged because no acknowledged write is lost
		} else {
			s.newEpoch(true)
		}
		s.w.tracef("failover to a replica that is %v behind", lag)
	})
}

func (s *server) evict(queue bool) {
	for _, lock := range s.w.names {
		s.model.Now = s.clock()
		n := s.model.Name(lock)
		if queue {
			s.model.Del(n.Queue, n.About)
		} else {
			s.model.Del(n.Last)
			s.instance.evicted = true
		}
	}
	s.w.checker.disturbed()
}

// dropAll closes all subscriptions or, if linger is true, leaves them on the old master.
func (s *server) dropAll(linger bool) {
	for _, c := range s.conns {
		if linger {
			c.old = true
			continue
		}
		s.drop(c)
		c.p.receive(s.w.now+int64(c.p.delay()), func() { c.p.hungUp(c) })
	}
	if !linger {
		s.conns = nil
	}
	for _, p := range s.w.procs {
		p.disturbed()
	}
}

// drop removes a connection from the server.
func (s *server) drop(c *conn) {
	c.present = false
	for i, o := range s.conns {
		if o == c {
			s.conns = append(s.conns[:i:i], s.conns[i+1:]...)
			return
		}
	}
}

// heal drops the connections whose peer is gone.
func (s *server) heal() {
	for _, c := range append([]*conn{}, s.conns...) {
		if c.broken || c.p.dead {
			s.drop(c)
		}
	}
}
