//go:build unix

package redisstore

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/relay"
	"github.com/redlatch/redlatch/internal/servertest"
	"github.com/redlatch/redlatch/lease"
)

func TestAGrantThatWasStuckDoesNotReviveAClaimThatQueuedAgain(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, c := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	first := join(t, b, "n", c, lease.Waiting)
	// Its place goes, as that of a claim whose grant ran out, and it takes a new one.
	mustDo(t, server, "DEL", b.keys.keys("n", "")[1], b.keys.keys("n", "")[2])
	second := join(t, b, "n", c, lease.Waiting)
	if second.Ticket <= first.Ticket {
		t.Fatalf("ticket %d after %d", second.Ticket, first.Ticket)
	}
	b.deliver(fmt.Sprintf("g\n%s\n%d\n5000\nlock:n", c.ID, first.Ticket))
	stays(t, 300*time.Millisecond, b, "n", c, second.Rev)
}

// The message comes by a subscription that is newer than the answer which would date it.
func TestAGrantByAnotherServerThanTheOneThatDatedItIsConfirmed(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, c := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	st := join(t, b, "n", c, lease.Waiting)
	b.inbox.lookEverywhere()
	released := elapsed.Now()
	leave(t, a, "n", holder.ID)
	b.deliver(fmt.Sprintf("g\n%s\n%d\n5000\nlock:n", c.ID, st.Ticket))
	got := gets(t, b, "n", c, st)
	if got.Asked < released || got.Lease != c.TTL {
		t.Errorf("not confirmed: a lease of %v that dates from %v before the release", got.Lease, released.Sub(got.Asked))
	}
}

// watch returns a function that returns when the server has begun a command from then
// on that has all the words in it. It serves one command at a time: what the next one
// sees is after it.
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

func TestAJoinThatComesAfterItsOwnLeaveTakesNothing(t *testing.T) {
	t.Parallel()
	server := serve(t)
	r := relay.Start(t, server.Addr())
	s := newStore(t, r.Addr(), Options{})
	warm := claim(time.Second)
	join(t, s, "warm", warm, lease.Held)

	c := claim(long)
	trap := r.Hold(isScript(joinScript))
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-trap.Caught()
		cancel()
	}()
	if st, err := s.Join(ctx, "n", c); err == nil {
		t.Fatalf("joined: %+v", st)
	}
	leave(t, s, "n", c.ID)
	carriedOut := watch(t, server, joinScript.sha, c.ID)
	trap.Release()
	carriedOut()
	if v := mustDo(t, server, "GET", "lock:n"); v != nil {
		t.Errorf("a join that had left holds the lock: %v", v)
	}
	join(t, s, "n", c, lease.Left)
}

// The client library sends the join twice, and the first copy arrives last.
func TestACopyOfAJoinThatTheClientSentTwiceTakesNothingLater(t *testing.T) {
	t.Parallel()
	server := serve(t)
	r := relay.Start(t, server.Addr())
	var e ears
	s := storeWith(t, &redis.Options{Addr: r.Addr(), Dialer: e.dial}, Options{})
	join(t, s, "warm", claim(time.Second), lease.Held)

	c := claim(long)
	trap := r.Hold(isScript(joinScript))
	go func() {
		<-trap.Caught()
		e.tire()
	}()
	join(t, s, "n", c, lease.Held)
	if st := leave(t, s, "n", c.ID); st.State != lease.Held {
		t.Fatalf("left: %+v", st)
	}
	carriedOut := watch(t, server, joinScript.sha, c.ID)
	trap.Release()
	carriedOut()
	if v := mustDo(t, server, "GET", "lock:n"); v != nil {
		t.Errorf("the copy of a join that had left holds the lock: %v", v)
	}
}

func isScript(s script) relay.Match {
	return func(args []string) bool { return strings.EqualFold(args[0], "evalsha") && args[1] == s.sha }
}

func TestALockIsHandedOverUnderFullMemory(t *testing.T) {
	t.Parallel()
	for _, foreign := range []bool{false, true} { // with gaps for other libraries a release writes more
		t.Run(fmt.Sprint("foreign ", foreign), func(t *testing.T) {
			t.Parallel()
			server := serve(t)
			a, b := newStore(t, server.Addr(), Options{Foreign: foreign}), newStore(t, server.Addr(), Options{Foreign: foreign})
			holder, c := claim(long), claim(long)
			join(t, a, "n", holder, lease.Held)
			join(t, b, "n", c, lease.Waiting)
			mustDo(t, server, "CONFIG", "SET", "maxmemory", "1")
			st := join(t, b, "n", c, lease.Waiting) // a new connection makes it look again
			leave(t, a, "n", holder.ID)
			gets(t, b, "n", c, st)
			if _, err := a.Join(t.Context(), "other", claim(time.Second)); serverCode(err) != "OOM" {
				t.Errorf("a join under full memory: %v", err)
			}
			// A leave before its join needs to write, and may.
			leave(t, a, "other", lease.NewID())
			leave(t, b, "n", c.ID)
			if v := mustDo(t, server, "GET", "lock:n"); v != nil {
				t.Errorf("the key has %v", v)
			}
		})
	}
}

func TestAWaiterOfADeadProcessIsSkippedThoughAMonitorHearsEverything(t *testing.T) {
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
	for range 200 { // as many as it had
		join(t, dead, "n", claim(long), lease.Waiting)
	}
	st := join(t, b, "n", c, lease.Waiting)
	dies(t, server, dead)
	leave(t, a, "n", holder.ID)
	gets(t, b, "n", c, st)
}

// A frozen process keeps its subscription. What it has in the queue costs one grant.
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
	mustDo(t, server, "PEXPIRE", "lock:n", "1000") // the next one looks then
	st := join(t, b, "n", c, lease.Waiting)
	r.Freeze(relay.Requests | relay.Replies)
	leave(t, a, "n", holder.ID)
	pass(t, server, 1001*time.Millisecond) // one grant, and no more
	gets(t, b, "n", c, st)
	r.Thaw()
}

func TestTheGrantsOfALivingProcessDoNotCostItItsPlaces(t *testing.T) {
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

// A grant that was released, renewed or confirmed has shown that its process lives,
// however it ends then.
func TestAProcessThatAnsweredKeepsItsOtherPlaces(t *testing.T) {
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
			// Somebody else's join settles what became of the grant.
			other := claim(long)
			join(t, a, "n", other, lease.Waiting)
			if got := gets(t, b, "n", second, st2); got.Ticket != st2.Ticket {
				t.Errorf("a new place: ticket %d, was %d", got.Ticket, st2.Ticket)
			}
		})
	}
}

func TestAGrantThatNobodyWaitsForIsGivenBackAtOnce(t *testing.T) { givenBackPast(t, 0) }

// As many as a crashed process may leave.
func TestAGrantIsGivenBackPastAnyNumberOfTheDead(t *testing.T) { givenBackPast(t, 150) }

// givenBackPast gives the lock to a claim that nobody knows any more, with so many dead ones behind it.
func givenBackPast(t *testing.T, dead int) {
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
	eventually(t, "the next one to be given the lock, though it does not ask", func() bool {
		return strings.HasPrefix(fmt.Sprint(mustDo(t, server, "GET", "lock:n")), last.ID)
	})
}

// A message that was stuck says of a claim that is not known here any more that it holds.
// It does, under another ticket, and somewhere else: that hold is not to be given back.
func TestOnlyTheGrantThatIsMeantIsGivenBack(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	c := claim(long)
	first := join(t, a, "n", c, lease.Held)
	mustDo(t, server, "DEL", "lock:n")
	join(t, b, "n", c, lease.Held)
	if _, err := a.leave(t.Context(), "n", leaving{id: c.ID, only: fmt.Sprint(first.Ticket), remember: "no"}); err != nil {
		t.Fatal(err)
	}
	if v := mustDo(t, server, "GET", "lock:n"); !strings.HasPrefix(fmt.Sprint(v), c.ID) {
		t.Errorf("the key has %v", v)
	}
}

// A lease that runs out is nobody's release: the join that finds it skips all the dead
// behind it.
func TestAJoinSkipsAnyNumberOfTheDead(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder := claim(time.Second)
	join(t, a, "n", holder, lease.Held)
	for range 150 {
		join(t, b, "n", claim(long), lease.Waiting)
	}
	dies(t, server, b)
	pass(t, server, holder.TTL+5*time.Second) // also for those that polled, because the machine was too slow for their subscription
	c := claim(long)
	c.NoWait = true
	join(t, a, "n", c, lease.Held)
}

func TestHandOversCostTwoCommandsEach(t *testing.T) {
	t.Parallel()
	server := serve(t)
	const stores, each = 5, 20
	var all []*Store
	for range stores {
		s := newStore(t, server.Addr(), Options{})
		leave(t, s, "warm", lease.NewID())
		s.inbox.open(t.Context())
		all = append(all, s)
	}
	// A process that did not run for two seconds looks after all its places: then it is no measure.
	eventually(t, "two commands for each acquisition", func() bool {
		mustDo(t, server, "CONFIG", "RESETSTAT")
		var work sync.WaitGroup
		for i := range stores * each {
			s := all[i%stores]
			work.Go(func() { comeAndGo(t, s) })
		}
		work.Wait()
		calls := server.CommandStats()["evalsha"]
		t.Logf("%d commands for %d acquisitions", calls, stores*each)
		return calls <= stores*each*2+stores*each/10+20
	})
}

// comeAndGo waits for the lock and releases it.
func comeAndGo(t *testing.T, s *Store) {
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

func TestAServerClockThatWasPutBackClosesNoName(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, polled, c := claim(long), claim(long), claim(long)
	poller := newStore(t, server.Addr(), Options{Poll: true})
	join(t, a, "n", holder, lease.Held)
	join(t, poller, "n", polled, lease.Waiting) // and never looks again
	st := join(t, b, "n", c, lease.Waiting)
	later := fmt.Sprint(time.Now().Add(time.Hour).UnixMilli())
	mustDo(t, server, "HSET", a.keys.keys("n", "")[2], "!gap", later, "!poll "+poller.inbox.channel, later)
	leave(t, a, "n", holder.ID)
	gets(t, b, "n", c, st)
}

// The message that gives the lock overtakes the answer that says "wait".
func TestAGrantThatComesBeforeTheAnswerOfItsJoinCounts(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, c := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	sub := b.inbox.open(t.Context())
	k, _ := b.enroll("n", c)
	asked, r, err := b.sendJoin(t.Context(), k, c, sub)
	if err != nil || r.state != "waiting" {
		t.Fatalf("%+v, %v", r, err)
	}
	leave(t, a, "n", holder.ID)
	b.deliver(fmt.Sprintf("g\n%s\n%d\n5000\nlock:n", c.ID, r.ticket))
	st, err := b.heard(t.Context(), k, c, asked, r, sub)
	if err != nil || st.State != lease.Waiting {
		t.Fatalf("%+v, %v", st, err)
	}
	if got := gets(t, b, "n", c, st); got.Ticket != r.ticket {
		t.Errorf("ticket %d, was %d", got.Ticket, r.ticket)
	}
}

func TestAnAnswerThatComesAfterALaterOneChangesNothing(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, c := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	sub := b.inbox.open(t.Context())
	k, _ := b.enroll("n", c)
	early, r, err := b.sendJoin(t.Context(), k, c, sub)
	if err != nil {
		t.Fatal(err)
	}
	leave(t, a, "n", holder.ID)
	held := join(t, b, "n", c, lease.Held)
	if _, err := b.heard(t.Context(), k, c, early, r, sub); err != nil {
		t.Fatal(err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()

	if !k.Held() || k.Asked != held.Asked {
		t.Errorf("after the late answer: %+v", k)
	}
}

// A place can be lost without a message: the claim asks all the same, in time.
func TestALostPlaceIsNoticed(t *testing.T) {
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

// B hangs and loses its grant, and there is nobody else in the queue. Then it comes back and
// queues again: what it gets now is a place like any other.
func TestWhoComesBackAfterALostGrantKeepsItsNewPlace(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b, c := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, hangs := claim(long), claim(time.Second)
	join(t, a, "n", holder, lease.Held)
	join(t, b, "n", hangs, lease.Waiting)
	leave(t, a, "n", holder.ID)
	eventually(t, "its process to hear that it has the lock", func() bool { // a message that came later would be news
		b.mu.Lock()
		defer b.mu.Unlock()

		return b.book.Claim("n", hangs.ID).Held()
	})
	pass(t, server, hangs.TTL+time.Millisecond)
	join(t, a, "n", claim(long), lease.Held)
	st := join(t, b, "n", hangs, lease.Waiting)
	join(t, c, "n", claim(long), lease.Waiting)
	if again := join(t, b, "n", hangs, lease.Waiting); again.Ticket != st.Ticket {
		t.Errorf("it had ticket %d, and has %d", st.Ticket, again.Ticket)
	}
}
