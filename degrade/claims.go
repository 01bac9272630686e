package degrade

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// Join implements [driver.Store].
func (s *Store) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	switch {
	case c.Vote:
		return lease.Standing{}, &driver.Fault{Kind: driver.Refused, Err: errNoVote}
	case c.Mode != lease.Exclusive:
		return lease.Standing{}, &driver.Fault{Kind: driver.Refused, Err: errors.New("there are exclusive locks only")}
	}
	k := s.enroll(name, c)
	if !k.begin(ctx) {
		return lease.Standing{}, ended(ctx)
	}
	defer k.end()

	st, err := s.join(ctx, name, k, c)
	return s.settle(name, c.ID, k, st, err), err
}

func (s *Store) enroll(name string, c lease.Claim) *claim {
	s.mu.Lock()
	defer s.mu.Unlock()

	p := place{name, c.ID}
	k := s.claims[p]
	if k == nil {
		s.sweep() // mutant: silent-hold-forgotten
		k = &claim{turn: make(chan struct{}, 1), c: c}
		s.claims[p] = k
	}
	k.c = c
	return k
}

// sweep forgets holds that were given up without a word: their leases were over a minute ago. It
// looks at a few claims only, chance says at which.
func (s *Store) sweep() {
	now, looks := elapsed.Now(), 8
	for p, k := range s.claims {
		if k.last.State != lease.Waiting && k.ends != 0 && k.ends.Add(time.Minute) < now {
			delete(s.claims, p)
		}
		if looks--; looks == 0 {
			return
		}
	}
}

func (k *claim) begin(ctx context.Context) bool {
	select {
	case k.turn <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (k *claim) end() { <-k.turn }

func ended(ctx context.Context) error {
	return &driver.Fault{Kind: driver.Unavailable, Err: ctx.Err()}
}

// join asks here, and then there. It is one call for a first ask, the same ask again, and a
// look whether the primary has the name free now.
func (s *Store) join(ctx context.Context, name string, k *claim, c lease.Claim) (lease.Standing, error) {
	local := c
	local.Fence = 0 // a proposal is for the primary, which takes it if it is above all of this host's
	here, err := s.local.Join(ctx, name, local)
	if err != nil {
		return here, err
	}
	return s.stands(ctx, name, k, c, here)
}

// stands is where a claim stands that stands like that here.
func (s *Store) stands(ctx context.Context, name string, k *claim, c lease.Claim, here lease.Standing) (lease.Standing, error) {
	s.note(func() {
		if here.State != lease.Held || k.here != 0 && k.here != here.Ticket {
			k.there, k.ticket, k.why = 0, 0, nil // what it held before was lost
		}
		k.here, k.hereRev, k.waiting = here.Ticket, here.Rev, false
	})
	if here.State != lease.Held {
		here.Ticket, here.Room = 0, 0 // its place is this host's, and no fence
		if here.Holder != nil {
			here.Holder = s.knownAs(ctx, name, here.Holder)
		}
		return here, nil
	}
	return s.joinPrimary(ctx, name, k, c, here)
}

// knownAs is a holder of this host as others know it: by the ticket of the primary.
func (s *Store) knownAs(ctx context.Context, name string, h *lease.Holder) *lease.Holder {
	known := *h
	if ticket, _ := s.knownBy(name, h.ID); ticket != 0 {
		known.Ticket = ticket
		return &known
	}
	// Another process's; where nobody tells, the local one is better than none.
	q, err := s.Inspect(ctx, name)
	if err != nil {
		return h
	}
	for _, e := range q.Holders() {
		if e.ID == h.ID {
			known.Ticket = e.Ticket
		}
	}
	return &known
}

// joinPrimary asks the primary for a claim that holds here.
func (s *Store) joinPrimary(ctx context.Context, name string, k *claim, c lease.Claim, here lease.Standing) (lease.Standing, error) {
	asking := c
	asking.NoWait, asking.OnSeal, asking.MaxWaiters, asking.Room = true, lease.SealFail, 0, 0
	floor, err := s.floor(ctx, name)
	if err != nil {
		return lease.Standing{}, err
	}
	if asking.Fence = c.Fence; c.Fence < floor {
		asking.Fence = max(floor, uint64(time.Now().UnixMicro()))
	}
	patience := s.patience(ctx)
	s.note(func() {
		k.sent, k.until = true, elapsed.Now().Add(c.TTL+lease.Drift(c.TTL))
		if k.last.State == lease.Waiting {
			// It asks until its time is over, the last time with hardly any left, in which no primary
			// could answer: that must not give it the lock beside its holder.
			patience = s.o.Patience // mutant: ended-wait-no-outage
		}
	})
	there, err := ask(s, ctx, patience, func(ctx context.Context) (lease.Standing, error) { return s.primary.Join(ctx, name, asking) })
	switch {
	case errors.Is(err, errAway):
		return s.alone(ctx, name, k, here, asking.Fence, err), nil
	case err != nil:
		return there, err
	case there.State == lease.Held:
		return s.whole(ctx, name, k, here, there), nil
	case there.State == lease.Left:
		return there, nil
	case s.trusted(k):
		// A degraded hold that asks again, and finds that somebody has the name.
		return lostTo(there), nil // mutant: degraded-hold-ends
	}
	s.note(func() { k.sent = false })
	there.Ticket, there.Room, there.Ahead = 0, 0, max(there.Ahead, 1)
	if c.NoWait || c.OnSeal == lease.SealFail && there.Seal.Closed() {
		_, err := s.local.Leave(ctx, name, c.ID, 0, lease.Seal{})
		there.State = lease.Busy
		return there, err
	}
	s.note(func() { k.waiting = true })
	there.State = lease.Waiting
	return there, nil
}

// whole is the standing of a claim that both stores have granted. The local fence is raised
// to the primary's, so that it goes on from there.
func (s *Store) whole(ctx context.Context, name string, k *claim, here, there lease.Standing) lease.Standing {
	s.mu.Lock()
	if k.ticket == 0 || k.there != 0 && k.there != there.Ticket {
		k.ticket = there.Ticket // it is granted, or was lost there and is granted anew
	}
	k.there, k.waiting = there.Ticket, false
	ref := driver.Ref{Name: name, Token: lease.Token{ID: k.c.ID, Ticket: k.here, Owner: k.c.Owner}, TTL: k.c.TTL, Fence: there.Ticket}
	st := there
	st.Ticket, st.Asked, st.Degraded = k.ticket, min(here.Asked, there.Asked), k.why
	s.mu.Unlock()
	// The leases count from different moments; both last from the earlier one on.
	st.Lease = min(here.Lease, there.Lease)
	st.Prev = max(here.Prev, there.Prev)
	s.local.Renew(ctx, []driver.Ref{ref}) // if it fails, clocks still put the next fence above this one
	return st
}

// floor is above every fence that a hold of this host has had. What a claim was given when
// it was queued here need not be: it may have waited while others got theirs from the primary.
func (s *Store) floor(ctx context.Context, name string) (uint64, error) {
	q, err := s.local.Inspect(ctx, name)
	return q.Last + 1, err
}

// alone is the standing of a claim that the primary did not answer, with the fence that was
// proposed to it. Whoever holds here draws it, so nobody else does meanwhile.
func (s *Store) alone(ctx context.Context, name string, k *claim, here lease.Standing, fence uint64, why error) lease.Standing {
	s.mu.Lock()
	first := k.ticket == 0
	if first {
		k.ticket = fence // mutant: degraded-fence
	}
	k.why, k.waiting = why, false
	ref := driver.Ref{Name: name, Token: lease.Token{ID: k.c.ID, Ticket: k.here, Owner: k.c.Owner}, TTL: k.c.TTL, Fence: fence}
	st := here
	st.Ticket, st.Degraded = k.ticket, why // mutant: degraded-mark
	s.mu.Unlock()
	if first {
		s.local.Renew(ctx, []driver.Ref{ref}) // if it fails, clocks still put the next fence above this one
	}
	return st
}

// trusted reports whether the claim was told that it holds, on this host only.
func (s *Store) trusted(k *claim) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	return k.why != nil && k.ticket != 0 && k.there == 0
}

// lostTo is the standing of a degraded hold whose name somebody else has at the primary. The
// local lock stays until its holder, who does not know yet, leaves or its lease is over: else
// two of this host could hold the name.
func lostTo(there lease.Standing) lease.Standing {
	there.State, there.Ticket, there.Room = lease.Gone, 0, 0
	return there
}

// note changes what is known of a claim.
func (s *Store) note(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()

	f()
}

// settle keeps what was answered, for those who wait, and strikes out who has nothing.
func (s *Store) settle(name, id string, k *claim, st lease.Standing, err error) lease.Standing {
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case err != nil:
	case st.State == lease.Held, st.State == lease.Waiting:
		rev := k.last.Rev
		if rev == 0 || st.State != k.last.State || st.Ticket != k.last.Ticket || st.Seal.Closed() != k.last.Seal.Closed() {
			rev++
		}
		st.Rev = rev
		k.last = st
		k.ends = max(k.ends, elapsed.Now().Add(k.c.TTL))
	default:
		delete(s.claims, place{name, id})
	}
	return st
}

// Wait implements [driver.Store]. While others of this host hold the name it is the local
// store's; then it asks the primary every 50 to 150 ms.
func (s *Store) Wait(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	for {
		s.mu.Lock()
		k := s.claims[place{name, id}]
		var last lease.Standing
		var seen uint64
		there := false
		if k != nil {
			last, there, seen = k.last, k.waiting, k.hereRev
		}
		s.mu.Unlock()
		switch {
		case k == nil:
			return s.poll(ctx, name, id)
		case last.Rev != rev && last.Rev != 0:
			return last, nil
		}
		var here lease.Standing
		var err error
		if there {
			here, err = s.stillHere(ctx, name, k)
		} else {
			here, err = s.local.Wait(ctx, name, id, seen)
		}
		if err != nil {
			return lease.Standing{}, err
		}
		st, err := s.moved(ctx, name, k, here)
		if err != nil {
			return lease.Standing{}, err
		}
		if st.Rev != rev {
			return st, nil
		}
	}
}

// stillHere sleeps, and then asks the local store whether the claim still holds there. It
// does not join: a claim that was taken out must not come back.
func (s *Store) stillHere(ctx context.Context, name string, k *claim) (lease.Standing, error) {
	if !elapsed.Pause(ctx, pollTime()) {
		return lease.Standing{}, ended(ctx)
	}
	s.mu.Lock()
	ref := driver.Ref{Name: name, Token: lease.Token{ID: k.c.ID, Ticket: k.here, Owner: k.c.Owner}, TTL: k.c.TTL}
	seen := k.hereRev
	s.mu.Unlock()
	out := s.local.Renew(ctx, []driver.Ref{ref})[0]
	out.Rev = seen
	return out.Standing, out.Err
}

// moved is what a claim has come to that waited, and now stands like that here.
func (s *Store) moved(ctx context.Context, name string, k *claim, here lease.Standing) (lease.Standing, error) {
	if !k.begin(ctx) {
		return lease.Standing{}, ended(ctx)
	}
	defer k.end()

	s.mu.Lock()
	there := s.claims[place{name, k.c.ID}] == k
	rev := k.last.Rev
	s.mu.Unlock()
	if !there || here.State == lease.Gone || here.State == lease.Left {
		s.strike(name, k.c.ID)
		return lease.Standing{State: lease.Gone, Seal: here.Seal, Holder: here.Holder, Rev: rev + 1}, nil
	}
	st, err := s.stands(ctx, name, k, k.c, here)
	return s.settle(name, k.c.ID, k, st, err), err
}

// poll reads the standing of a claim that another Store joined. A read proves no lease, so the
// caller must confirm a grant with Join.
func (s *Store) poll(ctx context.Context, name, id string) (lease.Standing, error) {
	if !elapsed.Pause(ctx, pollTime()) {
		return lease.Standing{}, ended(ctx)
	}
	asked := elapsed.Now()
	q, err := s.Inspect(ctx, name)
	if err != nil {
		return lease.Standing{}, err
	}
	st := lease.Standing{State: lease.Gone, Asked: asked, Seal: q.Seal(), Rev: 1}
	for _, e := range q.Holders() {
		if e.ID == id {
			return lease.Standing{State: lease.Held, Ticket: e.Ticket, Asked: asked, Rev: 1}, nil
		}
		st.Holder, st.Left = e.Holder(), max(e.Expires.Sub(q.Now), 0)
	}
	return st, nil
}

func pollTime() time.Duration { return 50*time.Millisecond + rand.N(100*time.Millisecond) }
