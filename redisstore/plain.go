package redisstore

import (
	"errors"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/lines"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// Plain is a [driver.Store] for a server or proxy that denies scripts. It uses SET, WATCH, MULTI
// and EXEC on the same keys and values as a [Store]. The two exclude each other and other
// libraries' clients, and share fences and seals.
//
// Plain has no queue on the server. One waiter per process and name polls every 50 to 150 ms, so
// the order among processes is arbitrary. Within a process, waiters are served in order and a
// release wakes the next one immediately. [lease.Claim].MaxWaiters counts only local waiters. A
// Plain notifies a Store's waiters of a release if it may publish, but it can overtake them. They
// then rejoin the queue, because their tickets must exceed its fence.
//
// A server that is out of memory rejects all transactions. A Plain then cannot renew or release,
// and its locks expire. A [Store] can still do both.
//
// These are the minimum permissions for the default prefix:
//
//	ACL SETUSER plain reset on >PASSWORD ~lock:*
//	    +multi +exec +watch +unwatch +get +set +del +exists +pexpire +pttl +time
//	    +ping +hello +info
//	    +zrange +hgetall
//	    +sadd +srem +sscan +zadd +zrangebyscore +zremrangebyscore
//	    +hscan
//
// The last three lines serve Inspect, Names and the identification of a conflicting Redisson lock,
// in that order. Notifying a Store's waiters requires +zrange +hmget +hdel +publish &lock:*.
type Plain struct {
	*plainStore
}

// plainStore lets Plain embed Store without exporting the field.
type plainStore = Store

var _ driver.Store = (*Plain)(nil)

// NewPlain is like [New] but returns a Plain. It ignores Options.Poll and Options.Foreign, because
// a Plain always polls and always leaves gaps.
//
// A [Store] never falls back to plain mode, because that would silently give up FIFO order.
func NewPlain(client redis.UniversalClient, o Options) (*Plain, error) {
	if o.requiresReplicas() {
		return nil, errors.New("plain mode cannot wait for replicas; unset Replicas, or use New")
	}
	o.Poll = true
	s, err := New(client, o)
	if err != nil {
		return nil, err
	}
	s.operations, s.plain, s.reserve.plain = protocol.WithTransactions(s.client), true, true
	return &Plain{s}, nil
}

// Features implements [driver.Store].
func (p *Plain) Features() driver.Features {
	f := p.plainStore.Features()
	f.FIFO, f.Push, f.Modes = false, false, []lease.Mode{lease.Exclusive}
	return f
}

// queueLocally queues a claim locally in plain mode. It changes a busy reply to waiting or full.
func (s *Store) queueLocally(k *lines.Claim, c lease.Claim, r *protocol.Reply) {
	if !s.plain || r.State != "busy" || c.NoWait {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	failsOnSeal := !k.Waits() && c.OnSeal == lease.SealFail && r.SealText != ""
	if k.Gone || failsOnSeal {
		return
	}
	ahead, full := s.book.Arrive(k, c)
	if full {
		r.State = "full"
		return
	}
	r.State = "waiting"
	r.Ahead = ahead
	if r.Taken {
		r.Ahead++
	}
}

// leaveLocally completes a leave in plain mode. It reports a locally queued claim as waiting, and wakes
// the next local waiter after a release.
func (s *Store) leaveLocally(name string, waited bool, st *lease.Standing) {
	if !s.plain {
		return
	}
	if waited && st.State == lease.Gone {
		st.State = lease.Waiting
	}
	if st.State == lease.Held {
		s.mu.Lock()
		defer s.mu.Unlock()

		s.book.Released(name, elapsed.Now())
	}
}
