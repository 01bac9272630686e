package redisstore

import (
	"context"
	"strconv"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/bound"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/lines"
	"github.com/redlatch/redlatch/lease"
)

// Leave implements [driver.Store].
//
// It leaves a stone where the claim was not found: its join may be on its way still,
// and must find that it comes too late. It also does so for a claim that was found, if
// this Store did not see all its joins answered at once. go-redis sends a call again
// when the network fails; the first copy can be stuck in a proxy or a socket, and would
// take the lock for nobody after its claim has long left.
func (s *Store) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	if seal.Closed() {
		seal.For = max(seal.For, time.Millisecond) // of which Redis counts whole ones: 0 would be no seal // mutant: late-break-seals
	}
	st, waited, err := s.leaveAs(ctx, name, id, ticket, seal)
	if err == nil || driver.Done(err) {
		s.leftHere(name, waited, &st)
		s.noteSeal(ctx, name, st, leaving{id: id, seal: seal}) // mutant: sealed-name-listed
	}
	return st, err
}

// leaveAs takes the claim out, or only the hold with that ticket. The claim may have come
// back with another one: what this Store knows of it goes only with the right one.
func (s *Store) leaveAs(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (st lease.Standing, waited bool, err error) {
	l := leaving{id: id, remember: "no", seal: seal}
	if ticket == 0 {
		k, waited := s.forget(name, id)
		if k != nil && k.Batched && !k.Doubt && seal == (lease.Seal{}) && ctx.Err() == nil {
			if st, err := s.releaseBatched(ctx, k); err != nil || st.State == lease.Held {
				return st, false, err
			}
		}
		// Withdrawing a claim that never held the lock need not wait for replicas.
		l.remember, l.lasting = lines.Remember(k), k == nil || k.Held() // mutant: unheld-leave-no-replicas
		st, err = s.leave(ctx, name, l)
		return st, waited, err
	}
	l.only = strconv.FormatUint(ticket, 10)
	st, err = s.leave(ctx, name, l)
	s.mu.Lock()
	s.book.Forget(name, id, ticket, st.State == lease.Held)
	s.mu.Unlock()
	return st, false, err
}

// noteSeal lets a name be listed that a leave has closed, and that nobody may have in his
// record any more. It is for people: if it fails, the name is closed all the same.
//
// A leave that is repeated finds what the first one has done: the server had no time to say so.
func (s *Store) noteSeal(ctx context.Context, name string, st lease.Standing, l leaving) {
	life := l.closes(st.Lease)
	switch {
	case !l.seal.Closed():
		return
	case st.State != lease.Held && !st.Seal.Closed():
		return
	case st.State != lease.Held:
		life = st.Seal.For
	}
	_ = s.list(ctx, name, life)
}

// list lets a name be listed for that long that no process may have in its record.
func (s *Store) list(ctx context.Context, name string, life time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, err := bound.Call(ctx, func() (struct{}, error) {
		return struct{}{}, s.moves.noteSeal(ctx, s.keys.seals(), name, life)
	})
	return err
}

// forget removes the claim from the book. It returns a copy of the claim, or nil if it is unknown,
// and whether it was waiting.
func (s *Store) forget(name, id string) (k *lines.Claim, waited bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if k, waited = s.book.Forget(name, id, 0, false); k != nil {
		k = new(*k) // a join in flight may still write to the original
	}
	return k, waited
}

// leave returns where the claim stood also with an error that is [driver.Done].
func (s *Store) leave(ctx context.Context, name string, l leaving) (lease.Standing, error) {
	l.foreign, l.news = s.opts.Foreign, s.keys.news()
	keys := s.keys.keys(name, l.id)
	for began := elapsed.Now(); ; {
		asked := elapsed.Now()
		r, undone := bound.Call(ctx, func() (reply, error) {
			c, done := s.reserve.forRelease(ctx)
			defer done()
			return s.moves.over(c).leave(ctx, keys, l)
		})
		if s.passes(ctx, began, undone) {
			continue
		}
		if undone != nil && !driver.Done(undone) {
			return lease.Standing{}, fault(s.explain(name, undone))
		}
		answer, err := r.standing(l.id, asked)
		if err != nil {
			return lease.Standing{}, fault(err)
		}
		answer.Once = r.once && s.direct || elapsed.Now().Sub(asked) < s.once
		return answer, undone
	}
}
