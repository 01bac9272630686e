//go:build unix

package redisstore

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// plainRights returns a Plain's permissions, which include neither scripts nor pub/sub.
func plainRights(t *testing.T) []string {
	return rules(plainOver(t, clientOf(t, &redis.Options{})).Rights())
}

// newPlain returns a Plain whose user has the documented permissions and the given ones.
func newPlain(t *testing.T, server *servertest.RedisServer, addr string, more ...string) *Plain {
	t.Helper()
	mustDo(t, server, append(append([]string{"ACL", "SETUSER", "plain", "reset", "on", ">secret"}, plainRights(t)...), more...)...)
	return plainOver(t, clientOf(t, &redis.Options{Addr: addr, Username: "plain", Password: "secret"}))
}

func plainOver(t *testing.T, client redis.UniversalClient) *Plain {
	t.Helper()
	p, err := NewPlain(client, Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	return p
}

// eachMode runs a test with scripts and with transactions.
func eachMode(t *testing.T, test func(t *testing.T, server *servertest.RedisServer, s *Store)) {
	t.Run("scripts", func(t *testing.T) {
		server := serve(t)
		test(t, server, newStore(t, server.Addr(), Options{}))
	})
	t.Run("plain", func(t *testing.T) {
		server := serve(t)
		test(t, server, newPlain(t, server, server.Addr()).plainStore)
	})
}

// notifyRights are the permissions that a Plain needs to notify a Store's waiters.
var notifyRights = []string{"+zrange", "+hmget", "+hdel", "+publish", "&lock:*"}

func TestPlainReleaseNotifiesQueuedWaiters(t *testing.T) {
	t.Parallel()
	server := serve(t)
	p, s, other := newPlain(t, server, server.Addr(), notifyRights...), newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, first, second := claim(long), claim(long), claim(long)
	join(t, p.plainStore, "n", holder, lease.Held)
	st, st2 := join(t, s, "n", first, lease.Waiting), join(t, other, "n", second, lease.Waiting)
	q, err := p.Inspect(t.Context(), "n")
	if err != nil || len(q.Holders()) != 1 || len(q.Waiters()) != 2 || q.Waiters()[0].ID != first.ID || q.Last != st2.Ticket {
		t.Errorf("inspect: %+v, %v", q, err)
	}
	leave(t, p.plainStore, "n", holder.ID)
	if got := gets(t, s, "n", first, st); got.Ticket != st.Ticket {
		t.Errorf("ticket %d, queued with %d", got.Ticket, st.Ticket)
	}
	stays(t, 50*time.Millisecond, other, "n", second, st2.Rev)

	seal := lease.Seal{For: 20 * time.Second, Value: "done"}
	leave(t, s, "n", first.ID)
	got := gets(t, other, "n", second, st2)
	last := join(t, s, "n", claim(long), lease.Waiting)
	if _, err := p.Leave(t.Context(), "n", second.ID, 0, seal); err != nil {
		t.Fatal(err)
	}
	if last.Ticket <= got.Ticket {
		t.Errorf("ticket %d after %d", last.Ticket, got.Ticket)
	}
	ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
	defer cancel()
	q, _ = s.Inspect(ctx, "n")
	told, err := s.Wait(ctx, "n", q.Waiters()[0].ID, last.Rev)
	if err != nil || told.Seal.Value != "done" {
		t.Errorf("seal notification: %+v, %v", told, err)
	}
}

func TestPlainReleaseNeedsNoPublishPermission(t *testing.T) {
	t.Parallel()
	server := serve(t)
	for _, without := range [][]string{nil, {"-zrange"}} {
		p, s := newPlain(t, server, server.Addr(), without...), newStore(t, server.Addr(), Options{})
		holder, c := claim(time.Second), claim(long)
		join(t, p.plainStore, "n", holder, lease.Held)
		st := join(t, s, "n", c, lease.Waiting)
		if st := leave(t, p.plainStore, "n", holder.ID); st.State != lease.Held {
			t.Errorf("left: %+v", st)
		}
		gets(t, s, "n", c, st)
		leave(t, s, "n", c.ID)
	}
}

// A Plain that overtakes a waiter has a higher ticket, so the waiter must get a new one.
func TestWaiterOvertakenByPlainRejoins(t *testing.T) {
	t.Parallel()
	server := serve(t)
	p, s := newPlain(t, server, server.Addr(), notifyRights...), newStore(t, server.Addr(), Options{})
	holder, retryMigration, c := claim(long), claim(long), claim(long)
	join(t, p.plainStore, "n", holder, lease.Held)
	st := join(t, s, "n", c, lease.Waiting)
	mustDo(t, server, "DEL", "lock:n") // without a notification
	passed := join(t, p.plainStore, "n", retryMigration, lease.Held)
	eventually(t, "a new place", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		if got, err := s.Wait(ctx, "n", c.ID, st.Rev); err == nil {
			st = got
		}
		return st.Ticket > passed.Ticket
	})
	leave(t, p.plainStore, "n", retryMigration.ID)
	if got := gets(t, s, "n", c, st); got.Ticket <= passed.Ticket {
		t.Errorf("fence %d after %d", got.Ticket, passed.Ticket)
	}
}

func TestModesAndForeignClientsExcludeEachOther(t *testing.T) {
	t.Parallel()
	server := serveInTime(t)
	p, s := newPlain(t, server, server.Addr()), newStore(t, server.Addr(), Options{})
	var last uint64
	for i := range 10 {
		in, out := p.plainStore, s
		if i%2 == 1 {
			in, out = s, p.plainStore
		}
		c, other := claim(long), claim(long)
		c.Room = i
		other.NoWait = true
		st := join(t, in, "n", c, lease.Held)
		if st.Ticket-uint64(st.Room) <= last || st.Prev != last && i != 5 {
			t.Errorf("fence %d with room %d and prev %d, after %d", st.Ticket, st.Room, st.Prev, last)
		}
		last = st.Ticket
		if busy := join(t, out, "n", other, lease.Busy); busy.Holder == nil || busy.Holder.ID != c.ID {
			t.Errorf("held by %+v", busy.Holder)
		}
		if v := mustDo(t, server, "SET", "lock:n", "x", "NX", "PX", "1000"); v != nil {
			t.Error("a foreign client got a lock that is held")
		}
		if got := mustDo(t, server, "GET", "lock:n"); got != (lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}).String() {
			t.Errorf("the key has %q", got)
		}
		// The other mode can renew and release the lock.
		ref := driver.Ref{Name: "n", Token: lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}, TTL: time.Minute}
		if o := out.Renew(t.Context(), []driver.Ref{ref})[0]; o.Err != nil || o.State != lease.Held {
			t.Errorf("renewed: %+v", o)
		}
		if st := leave(t, out, "n", c.ID); st.State != lease.Held {
			t.Errorf("left: %+v", st)
		}
		if i == 4 {
			mustDo(t, server, "DEL", s.keys.keys("n", "")[protocol.LastKey])
		}
	}
	for _, foreign := range []string{"theirs", ""} {
		mustDo(t, server, "SET", "lock:n", foreign, "PX", "30000")
		c := claim(long)
		st := join(t, p.plainStore, "n", c, lease.Waiting)
		if foreign != "" && (st.Holder == nil || st.Holder.Foreign != foreign) {
			t.Errorf("held by %+v", st.Holder)
		}
		mustDo(t, server, "DEL", "lock:n") // without a notification
		gets(t, p.plainStore, "n", c, st)
		leave(t, p.plainStore, "n", c.ID)
	}
}

func TestPlainWaitersOfAProcessCostOnePoller(t *testing.T) {
	t.Parallel()
	server := serve(t)
	r := relay.Start(t, server.Addr())
	holder := newPlain(t, server, server.Addr())
	p := newPlain(t, server, r.Addr())
	join(t, holder.plainStore, "n", claim(long), lease.Held)
	ctx, cancel := context.WithCancel(t.Context())
	const waiters = 200
	done := make(chan struct{})
	for range waiters {
		c := claim(long)
		st := join(t, p.plainStore, "n", c, lease.Waiting)
		go func() {
			_, _ = p.Wait(ctx, "n", c.ID, st.Rev)
			done <- struct{}{}
		}()
	}
	began, before := time.Now(), r.Requests()["WATCH"]
	polls := 0
	eventually(t, "the process to poll", func() bool { polls = r.Requests()["WATCH"] - before; return polls >= 20 })
	most := int(time.Since(began)/(50*time.Millisecond)) + 10 // the shortest poll interval, plus polls in flight
	cancel()
	for range waiters {
		<-done
	}
	if polls > most {
		t.Errorf("%d waiters polled %d times, want at most %d", waiters, polls, most)
	}
}

func TestAPlainReleaseWakesTheNextOneInTheProcess(t *testing.T) {
	t.Parallel()
	server := serve(t)
	p := newPlain(t, server, server.Addr())
	p.book.Random = func(int64) int64 { return int64(long) } // the time until a waiter polls
	const turns = 40
	claims := make([]lease.Claim, turns)
	sts := make([]lease.Standing, turns)
	claims[0] = claim(long)
	join(t, p.plainStore, "n", claims[0], lease.Held)
	for i := 1; i < turns; i++ {
		claims[i] = claim(long)
		sts[i] = join(t, p.plainStore, "n", claims[i], lease.Waiting)
		if sts[i].Ahead != i || sts[i].Ticket != 0 {
			t.Errorf("%d is behind %d with ticket %d", i, sts[i].Ahead, sts[i].Ticket)
		}
	}
	for i := 1; i < turns; i++ {
		leave(t, p.plainStore, "n", claims[i-1].ID)
		gets(t, p.plainStore, "n", claims[i], sts[i])
	}
}

func TestWithoutTransactionsPlainTouchesNothing(t *testing.T) {
	t.Parallel()
	server := serve(t)
	for _, right := range []string{"multi", "exec", "watch"} {
		p := newPlain(t, server, server.Addr())
		c := claim(long)
		st := join(t, p.plainStore, right, c, lease.Held)
		key := "lock:" + right
		value := mustDo(t, server, "GET", key)
		denied := func(what string, err error) {
			t.Helper()
			var f *driver.Fault
			if !errors.As(err, &f) || f.Kind != driver.Denied || !strings.Contains(err.Error(), "+multi, +exec, +watch") {
				t.Errorf("%s without %s: %v", what, right, err)
			}
		}
		mustDo(t, server, "ACL", "SETUSER", "plain", "-"+right)
		_, err := p.Join(t.Context(), right, c)
		denied("join", err)
		_, err = p.Join(t.Context(), "free", c)
		denied("join", err)
		ref := driver.Ref{Name: right, Token: lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}, TTL: time.Hour}
		for _, o := range p.Renew(t.Context(), []driver.Ref{ref, ref}) {
			denied("renew", o.Err)
		}
		_, err = p.Leave(t.Context(), right, c.ID, 0, lease.Seal{For: time.Minute})
		denied("leave", err)
		if right != "watch" {
			_, err = p.Inspect(t.Context(), right)
			denied("inspect", err)
		}
		if got := mustDo(t, server, "GET", key); got != value {
			t.Errorf("without %s the key has %v, had %v", right, got, value)
		}
		if left := mustDo(t, server, "PTTL", key).(int64); left > long.Milliseconds() {
			t.Errorf("without %s the lease was renewed: %d ms", right, left)
		}
		// No open transaction is left on a pooled connection.
		mustDo(t, server, "ACL", "SETUSER", "plain", "+"+right)
		for range 20 {
			if got, err := p.client.Get(t.Context(), key).Result(); err != nil || got != value {
				t.Errorf("the program's own GET: %q, %v", got, err)
			}
		}
		mustDo(t, server, "PEXPIRE", key, "600000") // a leftover WATCH would fail the next transaction
		leave(t, p.plainStore, right, c.ID)
	}
}

func TestDeniedScriptsErrorHasRemedy(t *testing.T) {
	t.Parallel()
	denied := serve(t)
	renamed := servertest.Redis(t, servertest.RedisConfig{Lines: []string{`rename-command EVALSHA ""`, `rename-command EVAL ""`}})
	for what, test := range map[string]struct {
		s    *Store
		kind driver.Kind
	}{
		"EVALSHA denied": {as(t, denied, "a", "~*", "&*", "+@all", "-evalsha"), driver.Denied},
		"EVAL denied":    {as(t, denied, "b", "~*", "&*", "+@all", "-eval"), driver.Denied},
		"no EVALSHA":     {newStore(t, renamed.Addr(), Options{}), driver.Refused},
	} {
		_, err := test.s.Join(t.Context(), "n", claim(time.Second))
		var f *driver.Fault
		if !errors.As(err, &f) || f.Kind != test.kind || !strings.Contains(err.Error(), "NewPlain") || !strings.Contains(err.Error(), "+eval and +evalsha") {
			t.Errorf("%s: %v", what, err)
		}
		mustDo(t, denied, "SCRIPT", "FLUSH")
	}
	// A denied key gets a different error.
	if _, err := as(t, denied, "c", "~other:*", "+@all").Join(t.Context(), "n", claim(time.Second)); err == nil || strings.Contains(err.Error(), "NewPlain") {
		t.Errorf("no such key: %v", err)
	}
	p := plainOver(t, clientOf(t, &redis.Options{Addr: renamed.Addr()}))
	join(t, p.plainStore, "n", claim(time.Second), lease.Held)
}

// The server rejects all transactions. That must be reported as unavailable, not as a loss or a
// release.
func TestPlainWhenOutOfMemory(t *testing.T) {
	t.Parallel()
	server := serve(t)
	p := newPlain(t, server, server.Addr())
	c := claim(long)
	st := join(t, p.plainStore, "n", c, lease.Held)
	mustDo(t, server, "CONFIG", "SET", "maxmemory", "1")
	full := func(err error) {
		t.Helper()
		var f *driver.Fault
		if !errors.As(err, &f) || f.Kind != driver.Unavailable || protocol.ServerCode(err) != "OOM" {
			t.Errorf("error %v, want OOM", err)
		}
	}
	token := lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}
	if err := p.Renew(t.Context(), []driver.Ref{{Name: "n", Token: token, TTL: time.Minute}})[0].Err; err != nil { // Redis 8 accepts it
		full(err)
	}
	_, err := p.Join(t.Context(), "m", claim(long))
	full(err)
	seal := lease.Seal{For: time.Minute, Value: "v"}
	_, err = p.Leave(t.Context(), "n", c.ID, 0, seal)
	full(err)
	mustDo(t, server, "CONFIG", "SET", "maxmemory", "0")
	if st, err := p.Leave(t.Context(), "n", c.ID, 0, seal); err != nil || st.State != lease.Held {
		t.Errorf("left: %+v, %v", st, err)
	}
	if q, err := p.Inspect(t.Context(), "n"); err != nil || q.Seal().Value != "v" {
		t.Errorf("sealed: %+v, %v", q.Seal(), err)
	}
}

// A break's seal lasts for the victim's remaining lease, regardless of the requested duration, or
// until the victim releases.
func TestPlainBreakSealsForRemainingLease(t *testing.T) {
	t.Parallel()
	server := serve(t)
	p, op, s := newPlain(t, server, server.Addr()), newPlain(t, server, server.Addr()), newStore(t, server.Addr(), Options{})
	for _, asked := range []time.Duration{time.Second, time.Hour} {
		victim, other := claim(long), claim(long)
		other.NoWait = true
		join(t, p.plainStore, "n", victim, lease.Held)
		if _, err := op.Leave(t.Context(), "n", victim.ID, 0, lease.Seal{Victim: victim.ID, By: "ops", For: asked}); err != nil {
			t.Fatal(err)
		}
		for _, s := range []*Store{s, op.plainStore} {
			if st := join(t, s, "n", other, lease.Busy); st.Seal.For != victim.TTL || st.Seal.Victim != victim.ID {
				t.Errorf("requested %v, got seal %+v", asked, st.Seal)
			}
		}
		if st := leave(t, p.plainStore, "n", victim.ID); st.State != lease.Gone || st.Seal.By != "ops" {
			t.Errorf("after the victim released: %+v", st)
		}
		join(t, s, "n", other, lease.Held)
		leave(t, s, "n", other.ID)
	}
}

func TestNamesOfBothModesAreListedTogether(t *testing.T) {
	t.Parallel()
	server := serve(t)
	p, s := newPlain(t, server, server.Addr()), newStore(t, server.Addr(), Options{})
	join(t, p.plainStore, "a", claim(long), lease.Held)
	join(t, s, "b", claim(long), lease.Held)
	for _, s := range []*Store{p.plainStore, s} {
		eventually(t, "both names", func() bool { return slices.Equal(names(t, s, ""), []string{"a", "b"}) })
	}
}

func TestPlainFeatures(t *testing.T) {
	t.Parallel()
	f := newPlain(t, serve(t), "127.0.0.1:1").Features()
	if err := f.Covers(driver.Features{Fence: true, Seal: true, Modes: []lease.Mode{lease.Exclusive}}); err != nil {
		t.Error(err)
	}
	if err := f.Covers(driver.Features{FIFO: true}); err == nil {
		t.Error("plain mode reports FIFO")
	}
}
