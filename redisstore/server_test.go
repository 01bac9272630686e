//go:build unix

package redisstore

import (
	"context"
	"errors"
	"fmt"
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

func TestScriptsAreSentAgainToAServerThatLostThem(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := newStore(t, server.Addr(), Options{})
	flush := func() { mustDo(t, server, "SCRIPT", "FLUSH") }
	c := claim(long)
	var refs []driver.Ref
	for _, vote := range []bool{false, true} {
		flush()
		c.ID, c.Vote = lease.NewID(), vote
		name := fmt.Sprint("n", vote)
		st := join(t, s, name, c, lease.Held)
		if vote != (st.Node.ID != "") {
			t.Errorf("vote %v: node %+v", vote, st.Node)
		}
		refs = append(refs, driver.Ref{Name: name, Token: lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}, TTL: c.TTL})
	}
	flush()
	for _, out := range s.Renew(t.Context(), refs) {
		if out.Err != nil || out.State != lease.Held {
			t.Errorf("renew: %+v", out)
		}
	}
	flush()
	if _, err := s.Inspect(t.Context(), "ntrue"); err != nil {
		t.Error(err)
	}
	flush()
	if st := leave(t, s, "ntrue", c.ID); st.State != lease.Held {
		t.Errorf("left: %+v", st)
	}
}

// A replica that has lost its master still serves stale reads.
func TestReplicaIsNotTrusted(t *testing.T) {
	t.Parallel()
	eachMode(t, func(t *testing.T, server *servertest.RedisServer, s *Store) {
		held := claim(long)
		join(t, s, "held", held, lease.Held)
		waits := claim(long)
		join(t, s, "held", waits, lease.Waiting)
		join(t, s, "held", waits, lease.Waiting) // writes nothing new
		mustDo(t, server, "REPLICAOF", "127.0.0.1", "1")
		if _, err := s.Join(t.Context(), "held", waits); protocol.ServerCode(err) != "READONLY" || kindOf(err) != driver.Unavailable {
			t.Errorf("a waiting claim got %v", err)
		}
		for _, name := range []string{"held", "free"} {
			ref := driver.Ref{Name: name, Token: lease.Token{ID: lease.NewID(), Ticket: 1}, TTL: long}
			_, joined := s.Join(t.Context(), name, unwilling(claim(long)))
			_, left := s.Leave(t.Context(), name, ref.Token.ID, 1, lease.Seal{})
			_, inspected := s.Inspect(t.Context(), name)
			_, guarded := s.NewGuard("return 1").Run(t.Context(), anotherHold{name, ref.Token}, nil)
			for call, err := range map[string]error{"join": joined, "leave": left, "inspect": inspected, "renew": s.Renew(t.Context(), []driver.Ref{ref})[0].Err, "guard": guarded} {
				if plain := s.plain && call == "guard"; !plain && (protocol.ServerCode(err) != "READONLY" || kindOf(err) != driver.Unavailable) {
					t.Errorf("%s of a name that the replica sees as %s: %v", call, name, err)
				}
			}
		}
		var listed error
		for _, err := range s.Names(t.Context(), "") {
			listed = err
		}
		if protocol.ServerCode(listed) != "READONLY" {
			t.Errorf("names: %v", listed)
		}
	})
}

type anotherHold struct {
	name  string
	token lease.Token
}

func (h anotherHold) StoreName() string { return h.name }
func (h anotherHold) Token() string     { return h.token.String() }

func TestACallToAStoppedServerEndsWithItsContext(t *testing.T) {
	t.Parallel()
	eachMode(t, func(t *testing.T, server *servertest.RedisServer, s *Store) {
		warm := claim(long)
		st := join(t, s, "warm", warm, lease.Held)
		bounded := func(what string, f func(ctx context.Context) error) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			began := time.Now()
			err := f(ctx)
			if took := time.Since(began); took >= servertest.Patience || err == nil { // go-redis alone would wait that long
				t.Errorf("%s: %v after %v", what, err, took)
			}
		}
		c := claim(long)
		server.Stop()
		bounded("join", func(ctx context.Context) error { _, err := s.Join(ctx, "n", c); return err })
		bounded("renew", func(ctx context.Context) error {
			return s.Renew(ctx, []driver.Ref{{Name: "warm", Token: lease.Token{ID: warm.ID, Ticket: st.Ticket}, TTL: time.Second}})[0].Err
		})
		bounded("wait", func(ctx context.Context) error { _, err := s.Wait(ctx, "n", c.ID, 0); return err })
		bounded("inspect", func(ctx context.Context) error { _, err := s.Inspect(ctx, "n"); return err })
		bounded("node", func(ctx context.Context) error { _, err := s.Node(ctx); return err })
		bounded("names", func(ctx context.Context) error {
			for _, err := range s.Names(ctx, "") {
				return err
			}
			return nil
		})
		left := make(chan error, 1)
		go func() {
			ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
			defer cancel()
			_, err := s.Leave(ctx, "n", c.ID, 0, lease.Seal{})
			left <- err
		}()
		time.Sleep(50 * time.Millisecond)
		server.Continue()
		if err := <-left; err != nil {
			t.Error(err)
		}
		time.Sleep(200 * time.Millisecond)
		if v := mustDo(t, server, "GET", "lock:n"); v != nil {
			t.Errorf("the abandoned join holds the lock: %v", v)
		}
	})
}

// A vote must not spend a second round trip on the persistence settings.
func TestVoteTakesOneRoundTrip(t *testing.T) {
	t.Parallel()
	network := relay.Start(t, serve(t).Addr())
	s := newStore(t, network.Addr(), Options{})
	vote := claim(long)
	vote.Vote = true
	join(t, s, "n", vote, lease.Held)
	if said := strings.ToLower(fmt.Sprint(network.Requests())); !strings.Contains(said, "evalsha") || strings.Contains(said, "config") {
		t.Errorf("a join with a vote sends %s", said)
	}
}

// If a newer release has overwritten the lock, the holder must see a loss, not an outage.
func TestLockOverwrittenByNewerReleaseIsLost(t *testing.T) {
	t.Parallel()
	eachMode(t, func(t *testing.T, server *servertest.RedisServer, s *Store) {
		c := claim(long)
		held := join(t, s, "n", c, lease.Held)
		newer := lease.NewID() + ".2.what.ever"
		mustDo(t, server, "SET", "lock:n", newer, "PX", "30000")
		gone := func(what string, st lease.Standing, err error) {
			t.Helper()
			if err != nil || st.State != lease.Gone || st.Holder == nil || st.Holder.ID != "" || st.Holder.Foreign != newer ||
				!strings.Contains(st.Holder.Owner.Name, "newer redlatch") {
				t.Errorf("%s: %+v by %+v, %v", what, st, st.Holder, err)
			}
		}
		ref := driver.Ref{Name: "n", Token: lease.Token{ID: c.ID, Ticket: held.Ticket, Owner: c.Owner}, TTL: time.Minute}
		out := s.Renew(t.Context(), []driver.Ref{ref})[0]
		gone("renewed", out.Standing, out.Err)
		st, err := s.Leave(t.Context(), "n", c.ID, 0, lease.Seal{})
		gone("left", st, err)
		if _, err := s.Join(t.Context(), "n", claim(long)); !errors.Is(err, lease.ErrNewer) {
			t.Errorf("joined: %v", err)
		}
		if _, err := s.Inspect(t.Context(), "n"); !errors.Is(err, lease.ErrNewer) {
			t.Errorf("inspect: %v", err)
		}
		if v := mustDo(t, server, "GET", "lock:n"); v != newer {
			t.Errorf("the key has %v", v)
		}
	})
}

func TestTwoDatabasesDoNotMix(t *testing.T) {
	t.Parallel()
	server := serve(t)
	one := storeWith(t, &redis.Options{Addr: server.Addr(), DB: 1}, Options{})
	two := storeWith(t, &redis.Options{Addr: server.Addr(), DB: 2}, Options{})
	wait1, wait2 := claim(long), claim(long)
	holder := claim(long)
	join(t, one, "n", holder, lease.Held)
	join(t, two, "n", claim(long), lease.Held)
	st1, st2 := join(t, one, "n", wait1, lease.Waiting), join(t, two, "n", wait2, lease.Waiting)
	leave(t, one, "n", holder.ID)
	gets(t, one, "n", wait1, st1)
	stays(t, 200*time.Millisecond, two, "n", wait2, st2.Rev)
}

func TestTheTokenIsTheKeysValue(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := newStore(t, server.Addr(), Options{NoPrefix: true})
	c := claim(long)
	c.Owner.Note = "spaces, %, \n and é"
	st := join(t, s, "n", c, lease.Held)
	want := lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}.String()
	if v := mustDo(t, server, "GET", "n"); v != want || strings.ContainsAny(want, " \n") {
		t.Errorf("%q, want %q", v, want)
	}
}

func TestANodeIsOneRunOfAServer(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := newStore(t, server.Addr(), Options{})
	first, err := s.Node(t.Context())
	if err != nil || first.ID == "" || first.Clock.UnixMicro() != clock(t, server) || first.Uptime > time.Minute {
		t.Fatalf("%+v, %v", first, err)
	}
	server.Restart()
	second, err := s.Node(t.Context())
	if err != nil || second.ID == first.ID {
		t.Errorf("%+v after %+v, %v", second, first, err)
	}
}

func TestNodeReportsWrongPassword(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: serve(t, "--requirepass", "right").Addr(), Password: "wrong"})
	defer client.Close()
	s, err := New(client, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if node, err := s.Node(t.Context()); err == nil {
		t.Errorf("the node is %+v, without an error", node)
	}
}

func TestJoinIsIdempotent(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	c, d := claim(long), claim(long)
	c.Room, d.Room = 7, 8
	st := join(t, a, "n", c, lease.Held)
	if again := join(t, a, "n", c, lease.Held); again.Ticket != st.Ticket || again.Room != 7 {
		t.Errorf("held %+v, again %+v", st, again)
	}
	waiting := join(t, b, "n", d, lease.Waiting)
	if again := join(t, b, "n", d, lease.Waiting); again.Ticket != waiting.Ticket || again.Room != 8 || again.Ahead != 1 {
		t.Errorf("waiting %+v, again %+v", waiting, again)
	}
	leave(t, a, "n", c.ID)
	if got := gets(t, b, "n", d, waiting); got.Room != 8 {
		t.Errorf("granted with room for %d", got.Room)
	}
	if again := join(t, b, "n", d, lease.Held); again.Lease != d.TTL || again.Ticket != waiting.Ticket {
		t.Errorf("confirmed: %+v", again)
	}
}

func TestPollingGranteeIsReportedAsHolder(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{Poll: true})
	c, d, e := claim(long), claim(long), claim(long)
	e.NoWait = true
	join(t, a, "n", c, lease.Held)
	join(t, b, "n", d, lease.Waiting)
	leave(t, a, "n", c.ID)
	if st := join(t, a, "n", e, lease.Busy); st.Holder == nil || st.Holder.ID != d.ID {
		t.Errorf("holder: %+v", st.Holder)
	}
}

func TestMoreWaitersThanAllowed(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := newStore(t, server.Addr(), Options{})
	join(t, s, "n", claim(long), lease.Held)
	for i := range 3 {
		c := claim(long)
		c.MaxWaiters = 2
		_, err := s.Join(t.Context(), "n", c)
		var f *driver.Fault
		if full := errors.Is(err, lease.ErrQueueFull) && !errors.As(err, &f); full != (i == 2) {
			t.Errorf("waiter %d: %v", i, err)
		}
	}
}
