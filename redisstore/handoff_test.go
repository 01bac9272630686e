//go:build unix

package redisstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

func TestDelayedGrantIsIgnoredAfterRejoin(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, c := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	first := join(t, b, "n", c, lease.Waiting)
	// The claim loses its entry, as if its grant had expired, and rejoins.
	mustDo(t, server, "DEL", b.keys.keys("n", "")[1], b.keys.keys("n", "")[2])
	second := join(t, b, "n", c, lease.Waiting)
	if second.Ticket <= first.Ticket {
		t.Fatalf("ticket %d after %d", second.Ticket, first.Ticket)
	}
	b.deliver(fmt.Sprintf("g\n%s\n%d\n5000\nlock:n", c.ID, first.Ticket))
	stays(t, 300*time.Millisecond, b, "n", c, second.Rev)
}

// The grant arrives on a subscription that is newer than the response from which its lease would be
// timed.
func TestGrantOnNewerSubscriptionIsConfirmed(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, c := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	st := join(t, b, "n", c, lease.Waiting)
	b.subscriber.pollAll()
	released := elapsed.Now()
	leave(t, a, "n", holder.ID)
	b.deliver(fmt.Sprintf("g\n%s\n%d\n5000\nlock:n", c.ID, st.Ticket))
	got := gets(t, b, "n", c, st)
	if got.Asked < released || got.Lease != c.TTL {
		t.Errorf("not confirmed: a lease of %v that dates from %v before the release", got.Lease, released.Sub(got.Asked))
	}
}

// watch returns a function that waits until the server starts a command that contains all the
// words. Commands run serially, so any later command sees its effect.
func watch(t *testing.T, server *servertest.RedisServer, words ...string) func() {
	t.Helper()
	c, err := servertest.Dial(server.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	if _, err := c.Do("MONITOR"); err != nil {
		t.Fatal(err)
	}
	return func() {
		t.Helper()
		for {
			line, err := c.Receive(servertest.Patience)
			if err != nil {
				t.Fatalf("no command with %q: %v", words, err)
			}
			text, _ := line.(string)
			if !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(text, w) }) {
				return
			}
		}
	}
}

func TestJoinAfterItsLeaveAcquiresNothing(t *testing.T) {
	t.Parallel()
	server := serve(t)
	r := relay.Start(t, server.Addr())
	s := newStore(t, r.Addr(), Options{})
	warm := claim(time.Second)
	join(t, s, "warm", warm, lease.Held)

	c := claim(long)
	trap := r.Hold(isScript(protocol.JoinScript))
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-trap.Caught()
		cancel()
	}()
	if st, err := s.Join(ctx, "n", c); err == nil {
		t.Fatalf("joined: %+v", st)
	}
	leave(t, s, "n", c.ID)
	pass(t, server, time.Second) // the script's fast path needs a time after the last ticket
	executed := watch(t, server, protocol.JoinScript.SHA, c.ID)
	trap.Release()
	executed()
	if v := mustDo(t, server, "GET", "lock:n"); v != nil {
		t.Errorf("a join that had left holds the lock: %v", v)
	}
	join(t, s, "n", c, lease.Left)
}

// go-redis sends the join twice, and the first copy arrives last.
func TestDelayedDuplicateJoinAcquiresNothing(t *testing.T) {
	t.Parallel()
	server := serve(t)
	r := relay.Start(t, server.Addr())
	var e ears
	s := storeWith(t, &redis.Options{Addr: r.Addr(), Dialer: e.dial}, Options{})
	join(t, s, "warm", claim(time.Second), lease.Held)

	c := claim(long)
	trap := r.Hold(isScript(protocol.JoinScript))
	go func() {
		<-trap.Caught()
		e.tire()
	}()
	join(t, s, "n", c, lease.Held)
	if st := leave(t, s, "n", c.ID); st.State != lease.Held {
		t.Fatalf("left: %+v", st)
	}
	carriedOut := watch(t, server, protocol.JoinScript.SHA, c.ID)
	trap.Release()
	carriedOut()
	if v := mustDo(t, server, "GET", "lock:n"); v != nil {
		t.Errorf("the copy of a join that had left holds the lock: %v", v)
	}
}

func isScript(s protocol.Script) relay.Match {
	return func(args []string) bool { return strings.EqualFold(args[0], "evalsha") && args[1] == s.SHA }
}

func TestHandoffWhenOutOfMemory(t *testing.T) {
	t.Parallel()
	for _, foreign := range []bool{false, true} { // with Foreign, a release writes more
		t.Run(fmt.Sprint("foreign ", foreign), func(t *testing.T) {
			t.Parallel()
			server := serve(t)
			a, b := newStore(t, server.Addr(), Options{Foreign: foreign}), newStore(t, server.Addr(), Options{Foreign: foreign})
			holder, c := claim(long), claim(long)
			join(t, a, "n", holder, lease.Held)
			join(t, b, "n", c, lease.Waiting)
			mustDo(t, server, "CONFIG", "SET", "maxmemory", "1")
			st := join(t, b, "n", c, lease.Waiting) // a new connection triggers a poll
			leave(t, a, "n", holder.ID)
			gets(t, b, "n", c, st)
			if _, err := a.Join(t.Context(), "other", claim(time.Second)); protocol.ServerCode(err) != "OOM" {
				t.Errorf("join when out of memory: %v", err)
			}
			// A leave that precedes its join can still write the tombstone.
			leave(t, a, "other", lease.NewID())
			leave(t, b, "n", c.ID)
			if v := mustDo(t, server, "GET", "lock:n"); v != nil {
				t.Errorf("the key has %v", v)
			}
		})
	}
}

func TestDeadWaiterIsSkippedDespitePatternSubscriber(t *testing.T) {
	t.Parallel()
	server := serve(t)
	monitor := clientOf(t, &redis.Options{Addr: server.Addr()})
	everything := monitor.PSubscribe(t.Context(), "*")
	defer everything.Close()
	if _, err := everything.Receive(t.Context()); err != nil {
		t.Fatal(err)
	}
	a, dead, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, c := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	for range 200 { // however many waiters it had
		join(t, dead, "n", claim(long), lease.Waiting)
	}
	st := join(t, b, "n", c, lease.Waiting)
	dies(t, server, dead)
	leave(t, a, "n", holder.ID)
	gets(t, b, "n", c, st)
}

// A frozen process stays subscribed. All its waiters together waste one grant.
func TestAFrozenProcessCostsOneGrant(t *testing.T) {
	t.Parallel()
	server := serve(t)
	r := relay.Start(t, server.Addr())
	a, frozen, b := newStore(t, server.Addr(), Options{}), newStore(t, r.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, c := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	for range 250 {
		join(t, frozen, "n", claim(time.Second), lease.Waiting) // a grant is not longer than the TTL
	}
	mustDo(t, server, "PEXPIRE", "lock:n", "1000") // the next waiter polls then
	st := join(t, b, "n", c, lease.Waiting)
	r.Freeze(relay.Requests | relay.Replies)
	leave(t, a, "n", holder.ID)
	pass(t, server, 1001*time.Millisecond) // one grant, and no more
	gets(t, b, "n", c, st)
	r.Thaw()
}

func TestLiveProcessKeepsItsQueuePositions(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder := claim(long)
	join(t, a, "n", holder, lease.Held)
	var claims []lease.Claim
	var standings []lease.Standing
	for range 20 {
		c := claim(long)
		claims, standings = append(claims, c), append(standings, join(t, b, "n", c, lease.Waiting))
	}
	leave(t, a, "n", holder.ID)
	for i, c := range claims {
		if got := gets(t, b, "n", c, standings[i]); got.Ticket != standings[i].Ticket {
			t.Errorf("claim %d: ticket %d, was %d", i, got.Ticket, standings[i].Ticket)
		}
		leave(t, b, "n", c.ID)
	}
}

// Releasing, renewing or confirming a grant proves that the process is alive, even if the lock
// expires later.
func TestResponsiveProcessKeepsItsOtherWaiters(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(t *testing.T, s *Store, c lease.Claim, st lease.Standing){
		"released with a seal": func(t *testing.T, s *Store, c lease.Claim, st lease.Standing) {
			if _, err := s.Leave(t.Context(), "n", c.ID, 0, lease.Seal{For: time.Second}); err != nil {
				t.Fatal(err)
			}
		},
		"renewed, then expired": func(t *testing.T, s *Store, c lease.Claim, st lease.Standing) {
			token := lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}
			if out := s.Renew(t.Context(), []driver.Ref{{Name: "n", Token: token, TTL: c.TTL}}); out[0].State != lease.Held {
				t.Fatalf("renew: %+v", out[0])
			}
		},
		"joined again, then expired": func(t *testing.T, s *Store, c lease.Claim, st lease.Standing) {
			join(t, s, "n", c, lease.Held)
		},
	} {
		t.Run(name, func(t *testing.T) {
			server := serve(t)
			a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
			holder, first, second := claim(long), claim(time.Second), claim(long)
			join(t, a, "n", holder, lease.Held)
			st1, st2 := join(t, b, "n", first, lease.Waiting), join(t, b, "n", second, lease.Waiting)
			leave(t, a, "n", holder.ID)
			end(t, b, first, gets(t, b, "n", first, st1))
			pass(t, server, first.TTL+time.Millisecond)
			// Another client's join settles the grant.
			other := claim(long)
			join(t, a, "n", other, lease.Waiting)
			if got := gets(t, b, "n", second, st2); got.Ticket != st2.Ticket {
				t.Errorf("requeued: ticket %d, was %d", got.Ticket, st2.Ticket)
			}
		})
	}
}

func TestUnwantedGrantIsReleasedImmediately(t *testing.T) { checkUnwantedGrant(t, 0) }

// A crashed process can leave many waiters.
func TestUnwantedGrantSkipsDeadWaiters(t *testing.T) { checkUnwantedGrant(t, 150) }

// checkUnwantedGrant grants the lock to an abandoned claim that is followed by the given number of dead
// waiters.
func checkUnwantedGrant(t *testing.T, dead int) {
	server := serve(t)
	a, b, c, gone := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, lost, last := claim(long), claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	join(t, b, "n", lost, lease.Waiting)
	for range dead {
		join(t, gone, "n", claim(long), lease.Waiting)
	}
	dies(t, server, gone)
	join(t, c, "n", last, lease.Waiting)
	b.forget("n", lost.ID) // its leave was lost
	leave(t, a, "n", holder.ID)
	eventually(t, "the next waiter to get the lock without polling", func() bool {
		return strings.HasPrefix(fmt.Sprint(mustDo(t, server, "GET", "lock:n")), last.ID)
	})
}

// A delayed grant names a claim that this Store no longer tracks. The claim now holds the lock
// elsewhere with another ticket, and must keep it.
func TestUnwantedGrantReleasesOnlyItsTicket(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	c := claim(long)
	first := join(t, a, "n", c, lease.Held)
	mustDo(t, server, "DEL", "lock:n")
	join(t, b, "n", c, lease.Held)
	if _, err := a.leave(t.Context(), "n", protocol.LeaveRequest{ID: c.ID, OnlyTicket: fmt.Sprint(first.Ticket), Tombstone: protocol.Never}); err != nil {
		t.Fatal(err)
	}
	if v := mustDo(t, server, "GET", "lock:n"); !strings.HasPrefix(fmt.Sprint(v), c.ID) {
		t.Errorf("the key has %v", v)
	}
}

// An expiry triggers no handoff, so a grant that is returned too late must trigger one.
func TestReturningExpiredGrantPromotesNextWaiter(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	grantee, next := claim(long), claim(long)
	grant := join(t, a, "n", grantee, lease.Held)
	join(t, b, "n", next, lease.Waiting)
	mustDo(t, server, "DEL", "lock:n")
	if _, err := a.leave(t.Context(), "n", protocol.LeaveRequest{ID: grantee.ID, OnlyTicket: fmt.Sprint(grant.Ticket), Tombstone: protocol.Never}); err != nil {
		t.Fatal(err)
	}
	if v := mustDo(t, server, "GET", "lock:n"); !strings.HasPrefix(fmt.Sprint(v), next.ID) {
		t.Errorf("the key has %v, want the next waiter's token", v)
	}
}

// An expiry triggers no handoff, so the next join must skip all dead waiters.
func TestJoinSkipsDeadWaiters(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder := claim(time.Second)
	join(t, a, "n", holder, lease.Held)
	for range 150 {
		join(t, b, "n", claim(long), lease.Waiting)
	}
	dies(t, server, b)
	pass(t, server, holder.TTL+5*time.Second) // also expires waiters that polled because subscribing was slow
	c := claim(long)
	c.NoWait = true
	join(t, a, "n", c, lease.Held)
}

func TestHandoffsCostTwoCommandsEach(t *testing.T) {
	t.Parallel()
	server := serve(t)
	const stores, each = 5, 20
	var all []*Store
	for range stores {
		s := newStore(t, server.Addr(), Options{})
		leave(t, s, "warm", lease.NewID())
		s.subscriber.open(t.Context())
		all = append(all, s)
	}
	loadScripts(t, server)
	// After a stall, waiters poll, which invalidates the count.
	servertest.RetryIfSlow(t, time.Second, func() error {
		mustDo(t, server, "CONFIG", "RESETSTAT")
		var work sync.WaitGroup
		for i := range stores * each {
			s := all[i%stores]
			work.Go(func() { acquireAndRelease(t, s) })
		}
		work.Wait()
		const acquisitions, backgroundCalls = stores * each, 50
		calls := server.CommandStats()["evalsha"]
		t.Logf("%d commands for %d acquisitions", calls, acquisitions)
		if calls > 2*acquisitions+backgroundCalls {
			return errors.New("an acquisition costs more than two commands")
		}
		return nil
	})
}

// acquireAndRelease waits for the lock and releases it.
func acquireAndRelease(t *testing.T, s *Store) {
	c := claim(long)
	st, err := s.Join(t.Context(), "n", c)
	for err == nil && st.State != lease.Held {
		st, err = s.Wait(t.Context(), "n", c.ID, st.Rev)
	}
	if err == nil {
		_, err = s.Leave(t.Context(), "n", c.ID, 0, lease.Seal{})
	}
	if err != nil {
		t.Error(err)
	}
}

func TestBackwardClockStepDoesNotBlockName(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, polled, c := claim(long), claim(long), claim(long)
	poller := newStore(t, server.Addr(), Options{Poll: true})
	join(t, a, "n", holder, lease.Held)
	join(t, poller, "n", polled, lease.Waiting) // and never polls
	st := join(t, b, "n", c, lease.Waiting)
	later := fmt.Sprint(time.Now().Add(time.Hour).UnixMilli())
	mustDo(t, server, "HSET", a.keys.keys("n", "")[2], "!gap", later, "!poll "+poller.subscriber.channel, later)
	leave(t, a, "n", holder.ID)
	gets(t, b, "n", c, st)
}

func TestGrantBeforeJoinResponseIsAccepted(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, c := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	sub := b.subscriber.open(t.Context())
	k, _, _ := b.enroll("n", c)
	asked, r, err := b.sendJoin(t.Context(), k, c, sub)
	if err != nil || r.State != "waiting" {
		t.Fatalf("%+v, %v", r, err)
	}
	leave(t, a, "n", holder.ID)
	b.deliver(fmt.Sprintf("g\n%s\n%d\n5000\nlock:n", c.ID, r.Ticket))
	st, err := b.handleJoinReply(t.Context(), k, c, asked, r, sub)
	if err != nil || st.State != lease.Waiting {
		t.Fatalf("%+v, %v", st, err)
	}
	if got := gets(t, b, "n", c, st); got.Ticket != r.Ticket {
		t.Errorf("ticket %d, was %d", got.Ticket, r.Ticket)
	}
}

func TestOutOfOrderResponseIsIgnored(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, c := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	sub := b.subscriber.open(t.Context())
	k, _, _ := b.enroll("n", c)
	early, r, err := b.sendJoin(t.Context(), k, c, sub)
	if err != nil {
		t.Fatal(err)
	}
	leave(t, a, "n", holder.ID)
	held := join(t, b, "n", c, lease.Held)
	if _, err := b.handleJoinReply(t.Context(), k, c, early, r, sub); err != nil {
		t.Fatal(err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()

	if !k.Held() || k.Asked != held.Asked {
		t.Errorf("after the late response: %+v", k)
	}
}

// A queue entry can be lost without a message, so the claim must poll eventually.
func TestLostQueueEntryIsDetected(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	c, d := claim(long), claim(long)
	join(t, a, "n", claim(long), lease.Held)
	join(t, b, "n", c, lease.Waiting)
	st := join(t, b, "n", d, lease.Waiting)
	mustDo(t, server, "DEL", b.keys.keys("n", "")[1], b.keys.keys("n", "")[2])
	join(t, b, "n", c, lease.Waiting)
	ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
	defer cancel()
	if again, err := b.Wait(ctx, "n", d.ID, st.Rev); err != nil || again.Ticket <= st.Ticket {
		t.Errorf("%+v, was %+v, %v", again, st, err)
	}
}

// Another library's value replaces B's grant, as after an expiry. The next script is B's call for that
// claim, which shows that B has recovered. A later arrival must not remove B's waiters.
func TestRecoveredProcessKeepsItsQueuePositions(t *testing.T) {
	t.Parallel()
	for name, resume := range map[string]func(*testing.T, *Store, lease.Claim){
		"rejoin":   func(t *testing.T, s *Store, c lease.Claim) { join(t, s, "n", c, lease.Waiting) },
		"withdraw": func(t *testing.T, s *Store, c lease.Claim) { leave(t, s, "n", c.ID) },
	} {
		t.Run(name, func(t *testing.T) {
			server := serve(t)
			a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
			holder, grantee, next := claim(long), claim(long), claim(long)
			join(t, a, "n", holder, lease.Held)
			join(t, b, "n", grantee, lease.Waiting)
			before := join(t, b, "n", next, lease.Waiting)
			leave(t, a, "n", holder.ID)
			awaitGrant(t, b, "n", grantee)
			mustDo(t, server, "SET", "lock:n", "foreign", "EX", "3600")
			resume(t, b, grantee)
			join(t, a, "n", claim(long), lease.Waiting)
			if after := join(t, b, "n", next, lease.Waiting); after.Ticket != before.Ticket {
				t.Errorf("ticket = %d, want %d", after.Ticket, before.Ticket)
			}
		})
	}
}

// Another library's value replaces B's grant. The claim rejoins before any other script has run.
func TestRejoinAfterReplacedGrantKeepsPosition(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, grantee := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	join(t, b, "n", grantee, lease.Waiting)
	leave(t, a, "n", holder.ID)
	awaitGrant(t, b, "n", grantee)
	mustDo(t, server, "SET", "lock:n", "foreign", "EX", "3600")
	before := join(t, b, "n", grantee, lease.Waiting)
	join(t, a, "n", claim(long), lease.Waiting)
	if after := join(t, b, "n", grantee, lease.Waiting); after.Ticket != before.Ticket {
		t.Errorf("ticket = %d, want %d", after.Ticket, before.Ticket)
	}
}

// awaitGrant waits until s has received the grant of c. A later message would trigger a poll.
func awaitGrant(t *testing.T, s *Store, name string, c lease.Claim) {
	t.Helper()
	eventually(t, "the grant to arrive", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()

		return s.book.Claim(name, c.ID).Held()
	})
}

// B, the only waiter, hangs and loses its grant. When it rejoins, the old grant must not cost it
// the new entry.
func TestRejoinAfterLostGrantKeepsPosition(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b, c := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, hangs := claim(long), claim(time.Second)
	join(t, a, "n", holder, lease.Held)
	join(t, b, "n", hangs, lease.Waiting)
	leave(t, a, "n", holder.ID)
	awaitGrant(t, b, "n", hangs)
	pass(t, server, hangs.TTL+time.Millisecond)
	join(t, a, "n", claim(long), lease.Held)
	st := join(t, b, "n", hangs, lease.Waiting)
	join(t, c, "n", claim(long), lease.Waiting)
	if again := join(t, b, "n", hangs, lease.Waiting); again.Ticket != st.Ticket {
		t.Errorf("it had ticket %d, and has %d", st.Ticket, again.Ticket)
	}
}
