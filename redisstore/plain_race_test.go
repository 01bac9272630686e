//go:build unix

package redisstore

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// These tests delay a plain client's writes and change the keys that it has read.

func TestPlainDoesNotDeleteAnotherHoldersLock(t *testing.T) {
	t.Parallel()
	server := serve(t)
	r := relay.Start(t, server.Addr())
	p, other := newPlain(t, server, r.Addr()), newStore(t, server.Addr(), Options{})
	mine, theirs := claim(long), claim(long)
	join(t, p.plainStore, "n", mine, lease.Held)
	left := between(t, r, "del", func() lease.Standing { return leave(t, p.plainStore, "n", mine.ID) }, func() {
		mustDo(t, server, "DEL", "lock:n") // as if its lease had expired
		join(t, other, "n", theirs, lease.Held)
	})
	if left.State != lease.Gone || left.Holder == nil || left.Holder.ID != theirs.ID {
		t.Errorf("left: %+v", left)
	}
	join(t, other, "n", theirs, lease.Held)
	leave(t, other, "n", theirs.ID)

	// The same for a client that writes only the lock key.
	mine = claim(long)
	join(t, p.plainStore, "n", mine, lease.Held)
	left = between(t, r, "del", func() lease.Standing { return leave(t, p.plainStore, "n", mine.ID) }, func() {
		mustDo(t, server, "SET", "lock:n", "theirs", "PX", "30000")
	})
	if v := mustDo(t, server, "GET", "lock:n"); v != "theirs" || left.State != lease.Gone {
		t.Errorf("left: %+v, and the key has %v", left, v)
	}
}

// conflictHook makes a limited number of the client's transactions conflict.
type conflictHook struct {
	change func()
	turns  int
}

func (*conflictHook) DialHook(next redis.DialHook) redis.DialHook          { return next }
func (*conflictHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }
func (q *conflictHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if writes := slices.ContainsFunc(cmds, func(c redis.Cmder) bool { return c.Name() == "del" }); writes && q.turns > 0 {
			q.turns--
			q.change()
		}
		return next(ctx, cmds)
	}
}

func TestPlainReleaseRetriesEveryConflict(t *testing.T) {
	t.Parallel()
	server := serve(t)
	p := newPlain(t, server, server.Addr())
	c := claim(long)
	join(t, p.plainStore, "n", c, lease.Held)
	others := &conflictHook{turns: 3 * protocol.MaxAttempts, change: func() { mustDo(t, server, "PEXPIRE", "lock:n", "600000") }}
	p.client.AddHook(others)
	if st := leave(t, p.plainStore, "n", c.ID); st.State != lease.Held || others.turns != 0 {
		t.Errorf("Leave = %+v with %d conflicts remaining", st, others.turns)
	}
	if v := mustDo(t, server, "GET", "lock:n"); v != nil {
		t.Errorf("the key has %v", v)
	}
}

func TestPlainAcquireDetectsConcurrentChanges(t *testing.T) {
	t.Parallel()
	server := serve(t)
	r := relay.Start(t, server.Addr())
	p, other := newPlain(t, server, r.Addr()), newStore(t, server.Addr(), Options{})
	late := func(c lease.Claim, do func()) lease.Standing {
		t.Helper()
		c.NoWait = true
		return between(t, r, "set", func() lease.Standing {
			st, err := p.Join(t.Context(), "n", c)
			if err != nil {
				t.Errorf("join: %v", err)
			}
			return st
		}, do)
	}
	keys := other.keys.keys("n", "")

	c := claim(long)
	if st := late(c, func() { leave(t, other, "n", c.ID) }); st.State != lease.Left {
		t.Errorf("overtaken by its own leave: %+v", st)
	}
	seal := lease.Seal{For: 300 * time.Millisecond, Value: "v"}
	if st := late(claim(long), func() {
		mustDo(t, server, "SET", keys[protocol.SealedKey], protocol.SealText(seal), "PX", "300")
	}); st.State != lease.Busy || st.Seal.Value != "v" {
		t.Errorf("overtaken by a seal: %+v", st)
	}
	mustDo(t, server, "DEL", keys[protocol.SealedKey])
	const ahead = 1 << 52
	if st := late(claim(long), func() { mustDo(t, server, "SET", keys[protocol.LastKey], fmt.Sprint(ahead), "PX", "60000") }); st.Ticket != ahead+1 {
		t.Errorf("overtaken by a ticket of %d: %+v", ahead, st)
	}
}

func TestPlainRenewalKeepsConcurrentExtension(t *testing.T) {
	t.Parallel()
	server := serve(t)
	r := relay.Start(t, server.Addr())
	p, other := newPlain(t, server, r.Addr()), newStore(t, server.Addr(), Options{})
	withoutIndex(p.plainStore) // its PEXPIRE would be caught instead of the renewal's
	c, bystander := claim(long), claim(long)
	ref := func(name string, c lease.Claim, ttl time.Duration) driver.Ref {
		st := join(t, p.plainStore, name, c, lease.Held)
		return driver.Ref{Name: name, Token: lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}, TTL: ttl}
	}
	refs := []driver.Ref{ref("b", bystander, time.Minute), ref("n", c, 40*time.Second)}
	long := refs[1]
	long.TTL = 10 * time.Minute
	out := between(t, r, "pexpire", func() []driver.Outcome { return p.Renew(t.Context(), refs) }, func() {
		other.Renew(t.Context(), []driver.Ref{long})
	})
	for i, o := range out {
		if o.Err != nil || o.State != lease.Held {
			t.Errorf("renewal %d: %+v", i, o)
		}
	}
	if left := mustDo(t, server, "PTTL", "lock:n").(int64); left < 9*60_000 || out[1].Lease < 9*time.Minute {
		t.Errorf("a lease of 10 minutes has %d ms left, and the renewal reports %v", left, out[1].Lease)
	}
	if left := mustDo(t, server, "PTTL", "lock:b").(int64); left < 50_000 {
		t.Errorf("the other lock in the batch has %d ms", left)
	}
	// The same when only the lock or only the ticket key changes.
	between(t, r, "pexpire", func() []driver.Outcome { return p.Renew(t.Context(), refs) }, func() {
		mustDo(t, server, "PEXPIRE", "lock:n", "1200000")
	})
	if left := mustDo(t, server, "PTTL", "lock:n").(int64); left < 19*60_000 {
		t.Errorf("a lease of 20 minutes has %d ms left", left)
	}
	raised, high := refs[0], refs[0].Token.Ticket+1_000_000
	raised.Fence = high - 10
	between(t, r, "pexpire", func() []driver.Outcome { return p.Renew(t.Context(), []driver.Ref{raised}) }, func() {
		mustDo(t, server, "SET", other.keys.keys("b", "")[protocol.LastKey], fmt.Sprint(high), "PX", "60000")
	})
	if q, err := p.Inspect(t.Context(), "b"); err != nil || q.Last != high {
		t.Errorf("the highest ticket was %d and is %d, %v", high, q.Last, err)
	}
	// The same ID acquires the lock again with a new ticket.
	out = between(t, r, "pexpire", func() []driver.Outcome { return p.Renew(t.Context(), []driver.Ref{long}) }, func() {
		mustDo(t, server, "DEL", "lock:n")
		c.TTL = time.Minute
		join(t, other, "n", c, lease.Held)
	})
	if left := mustDo(t, server, "PTTL", "lock:n").(int64); out[0].State != lease.Gone || left > 60_000 {
		t.Errorf("Renew = %+v; the claim's next lock has %d ms", out[0], left)
	}
}

func TestPlainRenewsOneLockTwiceInABatch(t *testing.T) {
	t.Parallel()
	server := serve(t)
	p := newPlain(t, server, server.Addr())
	c := claim(time.Second)
	st := join(t, p.plainStore, "n", c, lease.Held)
	ref := driver.Ref{Name: "n", Token: lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}, TTL: time.Minute, Fence: st.Ticket + 10}
	short := ref
	short.TTL, short.Fence = time.Second, st.Ticket+5
	for _, refs := range [][]driver.Ref{{ref, short}, {short, ref}} {
		for i, o := range p.Renew(t.Context(), refs) {
			if o.Err != nil || o.State != lease.Held || o.Lease < refs[i].TTL {
				t.Errorf("renewal %d: %+v", i, o)
			}
		}
		if left := mustDo(t, server, "PTTL", "lock:n").(int64); left < 50_000 {
			t.Errorf("a lease of a minute has %d ms left", left)
		}
		if q, err := p.Inspect(t.Context(), "n"); err != nil || q.Last != ref.Fence {
			t.Errorf("the last ticket is %d, %v, want %d", q.Last, err, ref.Fence)
		}
	}
}

// between delays the command that f sends until do has run, and returns f's result.
func between[T any](t *testing.T, r *relay.Relay, command string, f func() T, do func()) T {
	t.Helper()
	trap := r.Hold(relay.Command(command))
	answer := make(chan T, 1)
	go func() { answer <- f() }()
	select {
	case <-trap.Caught():
		do()
	case <-time.After(servertest.Patience):
		t.Errorf("%s was not sent", command)
	}
	trap.Release()
	return <-answer
}

func TestPlainCallsWhoseReplyIsLostAreRepeated(t *testing.T) {
	t.Parallel()
	server := serve(t)
	r := relay.Start(t, server.Addr())
	newPlain(t, server, r.Addr())
	p := plainOver(t, clientOf(t, &redis.Options{Addr: r.Addr(), Username: "plain", Password: "secret"}))
	p.index.running = true         // no background transactions
	second := func() relay.Match { // the first is the permission check
		n := 0
		return func(args []string) bool {
			if relay.Command("exec")(args) {
				n++
			}
			return n == 2
		}
	}
	c := claim(long)
	cut := r.CutReply(second())
	join(t, p.plainStore, "n", c, lease.Held)
	<-cut.Caught()
	q, err := p.Inspect(t.Context(), "n")
	if err != nil || len(q.Holders()) != 1 {
		t.Fatalf("after the join: %+v, %v", q, err)
	}
	if st := join(t, p.plainStore, "n", c, lease.Held); st.Ticket != q.Holders()[0].Ticket {
		t.Errorf("joined again: ticket %d, had %d", st.Ticket, q.Holders()[0].Ticket)
	}
	trap := r.CutReply(second())
	if _, err := p.Leave(t.Context(), "n", c.ID, 0, lease.Seal{}); err == nil {
		t.Fatal("leave: no error, though its reply is lost")
	}
	trap.Release()
	next := claim(long)
	join(t, p.plainStore, "n", next, lease.Held)
	if st := leave(t, p.plainStore, "n", c.ID); st.State != lease.Gone || st.Holder == nil || st.Holder.ID != next.ID {
		t.Errorf("left again: %+v", st)
	}
	// The tombstone stops a delayed copy of the first join.
	leave(t, p.plainStore, "n", next.ID)
	join(t, newPlain(t, server, server.Addr()).plainStore, "n", c, lease.Left)
}

// A late success would also make the other calls to a hung server count as busy.
func TestPlainReadFailsIfItsCheckForAReplicaGetsNoResponse(t *testing.T) {
	t.Parallel()
	r := relay.Start(t, serve(t).Addr())
	client := redis.NewClient(&redis.Options{Addr: r.Addr(), ReadTimeout: 200 * time.Millisecond, MaxRetries: -1})
	defer client.Close()
	p, err := NewPlain(client, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	r.Stall(relay.Command("del"))
	if _, err := p.Inspect(t.Context(), "n"); !driver.Outage(err) {
		t.Errorf("Inspect returned %v, want an outage", err)
	}
}
