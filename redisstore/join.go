package redisstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/lines"
	"github.com/redlatch/redlatch/lease"
)

// Join implements [driver.Store].
func (s *Store) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	if err := s.refuses(c); err != nil {
		return lease.Standing{}, &driver.Fault{Kind: driver.Refused, Err: err}
	}
	k, batch := s.enroll(name, c)
	if batch && ctx.Err() == nil {
		if st, err := s.acquireBatched(ctx, k, c); err != nil || st.State == lease.Held {
			return st, fault(err)
		}
	}
	st, err := s.ask(ctx, k, c)
	if err != nil {
		return lease.Standing{}, fault(err)
	}
	return st, nil
}

// enroll records the claim before its join is sent, and reports whether to try a batch first.
func (s *Store) enroll(name string, c lease.Claim) (k *lines.Claim, batch bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if c.Hint {
		s.hinted = elapsed.Now()
	}
	k = s.book.Enroll(name, c.ID)
	if k.Held() || k.Waits() {
		return k, false
	}
	k.Until = elapsed.Now().Add(c.TTL) // lets Prune remove a failed join that is never withdrawn
	return k, s.freeScore >= batchScore && s.batchable(c) && !k.Doubt
}

// learn records the response to a join.
func (s *Store) learn(k *lines.Claim, c lease.Claim, a lines.Answer) lease.Standing {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !k.Held() && !k.Waits() { // its first response
		s.taken.Store(a.State != lease.Held)
		if s.batchable(c) {
			s.score(a.State == lease.Held)
		}
	}
	return s.book.Learn(k, c, a, elapsed.Now())
}

func (s *Store) refuses(c lease.Claim) error {
	switch {
	case c.Vote && clusterOf(s.client) != nil:
		return errManyServers
	case c.Mode != lease.Exclusive && s.plain:
		return fmt.Errorf("plain mode has no %v claims: those take a store with scripts", c.Mode)
	case c.TTL < minTTL:
		return fmt.Errorf("a TTL of %v is below the shortest, %v", c.TTL, minTTL)
	case c.Fence >= 1<<53:
		return fmt.Errorf("a proposed fence of %d is not below 2^53", c.Fence)
	}
	return nil
}

// ask sends the join: the first one, one more to see where the claim stands, or the
// one that confirms a grant.
//
// A claim may only be queued while the process is subscribed: else the first hand-over
// finds nobody, and the place is lost. But most claims never wait, and their processes
// shall not need a second connection. So without a subscription a claim first asks
// without waiting; if the lock is taken, the process subscribes, once.
func (s *Store) ask(ctx context.Context, k *lines.Claim, c lease.Claim) (lease.Standing, error) {
	in := s.inboxOf(k.Name)
	sub := in.subscription()
	if c.Hint && sub.id == 0 && !s.opts.Poll {
		in.start() // a hint is not worth a wait; the next time it can be asked for
	}
	if sub.id == 0 && !c.NoWait && !s.opts.Poll {
		first := c
		first.NoWait = true
		asked, r, err := s.sendJoin(ctx, k, first, sub)
		if err != nil {
			return lease.Standing{}, err
		}
		if r.state != "busy" || c.OnSeal == lease.SealFail && r.sealText != "" {
			return s.heard(ctx, k, c, asked, r, sub)
		}
		sub = in.open(ctx) // mutant: subscribe-before-queue
	}
	asked, r, err := s.sendJoin(ctx, k, c, sub)
	if err != nil {
		return lease.Standing{}, err
	}
	return s.heard(ctx, k, c, asked, r, sub)
}

// sendJoin returns the time at which the successful call was sent, and its response.
func (s *Store) sendJoin(ctx context.Context, k *lines.Claim, c lease.Claim, sub subscription) (lease.Instant, reply, error) {
	keys := s.keys.keys(k.Name, c.ID)
	j := joining{Claim: c, channel: sub.in.channel, marker: sub.marker, taken: s.taken.Load()}
	for began := elapsed.Now(); ; {
		asked := elapsed.Now()
		r, err := bound.Call(ctx, func() (reply, error) { return s.joinWithFloor(ctx, keys, j) })
		s.mu.Lock()
		k.Sent(err != nil, elapsed.Now().Sub(asked), s.once)
		s.mu.Unlock()
		if s.passes(ctx, began, err) {
			continue
		}
		if err != nil {
			return 0, reply{}, s.explain(k.Name, err)
		}
		s.spoke.Store(true)
		return asked, r, nil
	}
}

func (s *Store) heard(ctx context.Context, k *lines.Claim, c lease.Claim, asked lease.Instant, r reply, sub subscription) (lease.Standing, error) {
	s.waitHere(k, c, &r)
	if err := r.refusal(c); err != nil {
		s.forget(k.Name, k.ID)
		return lease.Standing{}, err
	}
	st, err := r.standing(k.ID, asked)
	if err = firstError(err, r.newer()); err != nil { // mutant: newer-release-own-hold
		return lease.Standing{}, err
	}
	if st.State == lease.Waiting && c.NoWait {
		return lease.Standing{}, fmt.Errorf("an answer %q to a claim that does not wait", r.state)
	}
	if st.State == lease.Waiting {
		sub.in.queued(sub, r.here != 0)
	}
	st = s.learn(k, c, lines.Answer{Standing: st, Foreign: r.foreign(), Told: r.here > 0 && sub == sub.in.subscription()})
	if c.Vote {
		st.Node = parseNode(r.info)
		st.Node.Clock = r.now
		// To ask now would take another journey in the time of this one.
		st.Node.Durable = s.durability.of(st.Node.ID)
		if c.Longest > 0 && st.Node.Uptime >= c.Longest { // mutant: young-run-no-mark
			s.keepMark(st.Node.ID)
		}
	}
	return st, nil
}

// explain makes a WRONGTYPE at the lock's key readable, and says what to do about a server
// that refuses whoever asks, or what every move is made of.
func (s *Store) explain(name string, err error) error {
	switch code := serverCode(err); {
	case errors.Is(err, io.EOF) && !s.spoke.Load():
		return fmt.Errorf("the connection was closed before the first answer (%w): a proxy does that which knows no HELLO (twemproxy), or whose server is away; give the server's own address", err)
	case code == "NOAUTH", strings.HasPrefix(code, protocolError+": unauthenticated"):
		return &refusal{"who has not logged in", "give the client a password, and a user if there is one (in a URL: redis://USER:PASSWORD@host)", err}
	case code == "WRONGTYPE":
		return &otherFormat{key: s.keys.lock(name), err: err}
	case !s.plain && refusedCommand(err, "evalsha", "eval"):
		return &refusal{"scripts", "grant +eval and +evalsha, or use redisstore.NewPlain (in a URL: ?plain=true), which needs none", err}
	case s.plain && refusedCommand(err, transactional...):
		return &refusal{"transactions", "grant +multi, +exec, +watch and +unwatch, which plain mode cannot do without", err}
	case code == "NOPERM":
		remedy := "grant what redlatch doctor --acl lists (in a program: Store.Rights)"
		if rule := deniedRule(err, s.keys.pattern()); rule != "" {
			remedy = "grant " + rule
		}
		return &refusal{"this user something that locks need", remedy, err}
	}
	return err
}
