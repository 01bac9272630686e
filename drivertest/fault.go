package drivertest

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/redlatch/redlatch/lease"
)

var faultCases = []testCase{
	{file: "fault", title: "a join whose reply is lost is repeated", run: joinReplyLost},
	{file: "fault", title: "a waiter whose reply is lost keeps its position", run: queuedReplyLost, needs: queues},
	{file: "fault", title: "a leave whose reply is lost is repeated", run: leaveReplyLost},
	{file: "fault", title: "a join that arrives after its leave acquires nothing", run: lateJoin},
	{file: "fault", title: "withdrawing on a faulty network leaves nothing behind", run: giveUpOnBadNetwork},
	{file: "fault", title: "a join that reports no effect never adds its claim", run: joinWithoutEffect, needs: queues},
}

// faulty returns a process on an unreliable network.
func (w *fixture) faulty(f Faults) (*process, *Faulty) {
	w.Helper()
	bad := NewFaulty(w.open(), w.rand.Uint64(), f)
	w.Cleanup(func() {
		if err := bad.Close(); err != nil {
			w.Errorf("close: %v", err)
		}
	})
	return &process{Store: bad, w: w}, bad
}

func (p *process) losesJoin(name string, c lease.Claim) {
	p.w.Helper()
	ctx, cancel := p.call()
	defer cancel()
	if st, err := p.Join(ctx, name, c); !errors.Is(err, ErrLost) {
		p.w.Fatalf("the fault was not injected: %v, error %v", st.State, err)
	}
}

func joinReplyLost(w *fixture) {
	a, bad := w.faulty(Faults{LoseReply: 1})
	b := w.process()
	mine, other := w.claim(noWait), w.claim()
	a.losesJoin(w.name(), mine)
	held := b.queues(w.name(), other).Holder
	a.losesJoin(w.name(), mine)
	bad.Set(Faults{Twice: 1})
	if st := a.holds(w.name(), mine); held == nil || held.ID != mine.ID || held.Ticket != st.Ticket {
		w.Errorf("after a lost reply the holder was %v, but the retry returned ticket %d", held, st.Ticket)
	}
	b.checkQueue(w.name(), claims(mine), claims(other))
}

func queuedReplyLost(w *fixture) {
	a, bad := w.faulty(Faults{LoseReply: 1})
	b := w.process()
	mine, other, third := w.claim(), w.claim(), w.claim()
	b.holds(w.name(), mine)
	b.queues(w.name(), other)
	a.losesJoin(w.name(), third)
	q := b.inspect(w.name())
	before := q.Waiters()
	bad.Set(Faults{})
	if st := a.queues(w.name(), third); len(before) != 2 || before[1].Ticket != st.Ticket {
		w.Errorf("after a lost reply there were %d waiters, and the retry returned ticket %d", len(before), st.Ticket)
	}
	b.checkQueue(w.name(), claims(mine), claims(other, third))
}

func leaveReplyLost(w *fixture) {
	a, bad := w.faulty(Faults{})
	b := w.process()
	mine, other := w.claim(), w.claim()
	a.holds(w.name(), mine)
	st := b.queues(w.name(), other)
	bad.Set(Faults{LoseReply: 1})
	ctx, cancel := a.call()
	defer cancel()
	for range 2 {
		if _, err := a.Leave(ctx, w.name(), mine.ID, 0, lease.Seal{}); !errors.Is(err, ErrLost) {
			w.Fatalf("the fault was not injected: %v", err)
		}
	}
	b.granted(w.name(), other, st)
	bad.Set(Faults{Twice: 1})
	a.leaves(w.name(), mine, lease.Gone)
	b.checkQueue(w.name(), claims(other), nil)
}

// lateJoin delays only the join, so that the leave overtakes it.
func lateJoin(w *fixture) {
	a, bad := w.faulty(Faults{Late: 1, Lag: 50 * time.Millisecond})
	b := w.process()
	mine := w.claim()
	a.losesJoin(w.name(), mine)
	bad.Set(Faults{})
	a.leaveWithSeal(w.name(), mine, lease.Seal{}) // usually arrives first; otherwise it removes the claim
	bad.Settle()
	b.checkQueue(w.name(), nil, nil)
	b.holds(w.name(), w.claim(noWait))
}

func giveUpOnBadNetwork(w *fixture) {
	a, bad := w.faulty(Faults{LoseRequest: .2, LoseReply: .2, Late: .2, Twice: .2, Delay: 2 * time.Millisecond, Lag: 10 * time.Millisecond})
	b := w.process()
	for range 20 {
		mine := w.claim(func(c *lease.Claim) { c.NoWait = w.rand.IntN(2) == 0 })
		blocker := w.claim(noWait)
		blocked := w.rand.IntN(2) == 0
		if blocked {
			b.holds(w.name(), blocker)
		}
		for range 1 + w.rand.IntN(3) {
			ctx, cancel := context.WithTimeout(w.Context(), hangTimeout)
			_, err := a.Join(ctx, w.name(), mine)
			cancel()
			if err != nil && !errors.Is(err, ErrLost) {
				w.Fatalf("join: %v", err)
			}
		}
		if blocked {
			b.leaves(w.name(), blocker, lease.Held)
		}
		a.leaveWithRetry(w.name(), mine, lease.Seal{})
		bad.Settle()
		b.checkQueue(w.name(), nil, nil)
	}
}

// joinWithoutEffect ends the contexts of competing joins at all stages of a call. The store thus loses
// responses, and its requests arrive after their callers have returned.
func joinWithoutEffect(w *fixture) {
	const rounds = 12
	observer, competitors := w.process(), []*process{w.process(), w.process(), w.process()}
	callTime := time.Hour
	for _, p := range slices.Concat(competitors, competitors) { // the first call of each connects
		began := time.Now()
		p.join(w.name()+"/warm", w.claim())
		callTime = min(callTime, time.Since(began))
	}
	var withoutEffect sync.Map // by claim ID
	names := []string{w.name(), w.name() + "/a", w.name() + "/b", w.name() + "/c"}
	for round := range rounds {
		var joins []func()
		for _, p := range slices.Concat(competitors, competitors) {
			c, limit := w.claim(), callTime*time.Duration(w.rand.IntN(12))/4
			joins = append(joins, func() {
				ctx, cancel := context.WithTimeout(w.Context(), limit)
				defer cancel()
				if st, err := p.Join(ctx, names[round%len(names)], c); err != nil && st.NoEffect {
					withoutEffect.Store(c.ID, err)
				}
			})
		}
		all(joins...)
	}
	for _, name := range names {
		for _, p := range competitors {
			p.join(name, w.claim()) // follows the process's earlier writes
		}
		for _, e := range observer.inspect(name).Claims {
			if err, found := withoutEffect.Load(e.ID); found {
				w.Errorf("the store has a claim whose join failed with NoEffect: %v", err)
			}
		}
	}
}

// leaveWithRetry repeats Leave until it is acknowledged.
func (p *process) leaveWithRetry(name string, c lease.Claim, s lease.Seal) lease.Standing {
	p.w.Helper()
	for range 1000 {
		ctx, cancel := p.call()
		st, err := p.Leave(ctx, name, c.ID, 0, s)
		cancel()
		if err == nil {
			return st
		}
		if !errors.Is(err, ErrLost) {
			p.w.Fatalf("leave %q: %v", name, err)
		}
	}
	p.w.Fatalf("a thousand leaves were lost")
	return lease.Standing{}
}
