//go:build unix

package redisstore

import (
	"bytes"
	"context"
	"net"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// ears tracks a client's connections. It can drop incoming data on its subscriptions while the
// server still sees them as alive.
type ears struct {
	mu    sync.Mutex
	conns []*ear
}

type ear struct {
	net.Conn
	of         *ears
	subscribes atomic.Bool
	silenced   atomic.Bool
	tired      atomic.Bool
	deadline   atomic.Pointer[time.Time]
}

func (e *ears) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	conn := &ear{Conn: c, of: e}
	e.mu.Lock()
	e.conns = append(e.conns, conn)
	e.mu.Unlock()
	return conn, nil
}

// silence drops incoming data on the current subscriptions, but not on later ones.
func (e *ears) silence() {
	e.mu.Lock()
	defer e.mu.Unlock()

	for _, c := range e.conns {
		if c.subscribes.Load() {
			c.silenced.Store(true)
		}
	}
}

// tire makes reads on all current connections time out.
func (e *ears) tire() {
	e.mu.Lock()
	defer e.mu.Unlock()

	for _, c := range e.conns {
		c.tired.Store(true)
		_ = c.Conn.SetReadDeadline(time.Now())
	}
}

func (c *ear) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("\r\nsubscribe\r\n")) {
		c.subscribes.Store(true)
	}
	if c.silenced.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c *ear) SetReadDeadline(t time.Time) error {
	if c.tired.Load() {
		t = time.Now()
	}
	c.deadline.Store(&t)
	return c.Conn.SetReadDeadline(t)
}

func (c *ear) SetDeadline(t time.Time) error {
	if c.tired.Load() {
		t = time.Now()
	}
	c.deadline.Store(&t)
	return c.Conn.SetDeadline(t)
}

func (c *ear) Read(b []byte) (int, error) {
	for {
		n, err := c.Conn.Read(b)
		if !c.silenced.Load() || err != nil {
			return n, err
		}
		if d := c.deadline.Load(); d != nil && !d.IsZero() && time.Now().After(*d) {
			return 0, os.ErrDeadlineExceeded
		}
	}
}

func TestDeadSubscriptionKeepsQueuePosition(t *testing.T) {
	t.Parallel()
	server := serve(t)
	var e ears
	a := newStore(t, server.Addr(), Options{})
	b := storeWith(t, &redis.Options{Addr: server.Addr(), Dialer: e.dial}, Options{})
	b.subscriber.silence = silenceLimit
	holder, c := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	st := join(t, b, "n", c, lease.Waiting)
	dead := b.subscriber.subscription()
	e.silence()
	leave(t, a, "n", holder.ID)
	eventually(t, "the subscription to end", func() bool { return dead.id == 0 || b.subscriber.subscription().id != dead.id })
	// The 2 s timeout, the reconnect and the poll all fit in the 5 s grant.
	if got := gets(t, b, "n", c, st); got.Ticket != st.Ticket || got.Lease != c.TTL {
		t.Errorf("got %+v, was %+v", got, st)
	}
}

// Messages published before the reconnect are lost. The claim is too far back in the queue to poll
// on its own during the test.
func TestNewSubscriptionMakesWaitersPoll(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	c := claim(long)
	join(t, a, "n", claim(long), lease.Held)
	places := []string{"ZADD", b.keys.keys("n", "")[protocol.QueueKey]}
	for i := range 2000 {
		places = append(places, strconv.Itoa(i+1), strconv.Itoa(i))
	}
	mustDo(t, server, places...)
	st := join(t, b, "n", c, lease.Waiting)
	ctx, cancel := context.WithCancel(t.Context())
	waited := make(chan struct{})
	go func() {
		defer close(waited)
		_, _ = b.Wait(ctx, "n", c.ID, st.Rev)
	}()
	mustDo(t, server, "CLIENT", "KILL", "TYPE", "pubsub")
	eventually(t, "another look", func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()

		return b.book.Claim("n", c.ID).Asked > st.Asked
	})
	cancel()
	<-waited
}

func TestALostMessageCostsABoundedDelay(t *testing.T) {
	t.Parallel()
	server := serve(t)
	r := relay.Start(t, server.Addr())
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, r.Addr(), Options{})
	holder, c := claim(2*time.Second), claim(long)
	join(t, a, "n", holder, lease.Held)
	st := join(t, b, "n", c, lease.Waiting)
	r.DropMessages(true)
	leave(t, a, "n", holder.ID)
	// The waiter polls when the holder's lease would have expired, and finds its grant.
	if got := gets(t, b, "n", c, st); got.Ticket != st.Ticket {
		t.Errorf("got %+v, was %+v", got, st)
	}
}

func TestDeadHolderIsDetectedAtExpiry(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b, c := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	join(t, a, "n", claim(time.Second), lease.Held)
	first, second := claim(time.Second), claim(long)
	st1 := join(t, b, "n", first, lease.Waiting)
	st2 := join(t, c, "n", second, lease.Waiting)
	mustDo(t, server, "CONFIG", "RESETSTAT")
	pass(t, server, first.TTL+time.Millisecond)
	gets(t, b, "n", first, st1)
	pass(t, server, first.TTL+time.Millisecond)
	gets(t, c, "n", second, st2) // the first one dies too
	if calls := server.CommandStats()["evalsha"]; calls > 12 {
		t.Errorf("%d commands to wait for two leases to expire", calls)
	}
}

// The queue is lost, with or without its hash, while ten claims wait in two processes. The first to
// poll acquires the lock with a new ticket and an empty queue.
func TestWaitersRecoverPromptlyFromLostQueue(t *testing.T) {
	t.Parallel()
	for what, lose := range map[string]func(s *Store) []string{
		"everything": func(*Store) []string { return []string{"FLUSHALL"} },
		"the queue": func(s *Store) []string {
			return append([]string{"DEL"}, s.keys.keys("n", "")[protocol.QueueKey:protocol.SealedKey]...)
		},
		"the places":  func(s *Store) []string { return []string{"DEL", s.keys.keys("n", "")[protocol.QueueKey]} },
		"the entries": func(s *Store) []string { return []string{"DEL", s.keys.keys("n", "")[protocol.WaitersKey]} },
	} {
		t.Run(what, func(t *testing.T) {
			server := serve(t)
			h, a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
			holder := claim(time.Second)
			join(t, h, "n", holder, lease.Held)
			var work sync.WaitGroup
			for i := range 10 {
				s, c := []*Store{a, b}[i%2], claim(long)
				st := join(t, s, "n", c, lease.Waiting)
				work.Go(func() {
					gets(t, s, "n", c, st)
					leave(t, s, "n", c.ID)
				})
			}
			mustDo(t, server, lose(a)...)
			leave(t, h, "n", holder.ID)
			work.Wait()
		})
	}
}

// The waiter hash survives, so the release can notify them.
func TestReleaseNotifiesWaitersOfLostQueue(t *testing.T) {
	t.Parallel()
	server := serve(t)
	h, a := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, c := claim(long), claim(long)
	join(t, h, "n", holder, lease.Held)
	st := join(t, a, "n", c, lease.Waiting)
	mustDo(t, server, "DEL", a.keys.keys("n", "")[protocol.QueueKey])
	before := server.CommandStats()["publish"]
	leave(t, h, "n", holder.ID)
	if server.CommandStats()["publish"] == before {
		t.Error("the release sent no notification")
	}
	gets(t, a, "n", c, st)
}

// A claim that is queued without a subscription must poll for its grant.
func TestFirstWaiterSubscribesBeforeQueuing(t *testing.T) {
	t.Parallel()
	server := serve(t)
	join(t, newStore(t, server.Addr(), Options{}), "n", claim(long), lease.Held)
	s, c := newStore(t, server.Addr(), Options{}), claim(long)
	began := time.Now()
	if _, err := s.Join(t.Context(), "n", c); err != nil {
		t.Fatal(err)
	}
	timedOut := time.Since(began) >= time.Second // Join waits no longer for the subscription
	if entry := mustDo(t, server, "HGET", s.keys.keys("n", "")[protocol.WaitersKey], c.ID).(string); entry[0] != 'c' && !timedOut {
		t.Errorf("entry = %q, want one that accepts notifications", entry)
	}
}

func TestAProcessThatNeverWaitsHasNoSubscription(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	c := claim(long)
	join(t, a, "n", c, lease.Held)
	refused := claim(time.Second)
	refused.NoWait = true
	join(t, b, "n", refused, lease.Busy)
	leave(t, a, "n", c.ID)
	if channels := mustDo(t, server, "PUBSUB", "CHANNELS").([]any); len(channels) != 0 {
		t.Errorf("subscribed: %v", channels)
	}
}

func TestPollersKeepOrderAndDeadOnesAreRemoved(t *testing.T) {
	t.Parallel()
	server := serveInTime(t)
	o := Options{Poll: true}
	a, dead, b := newStore(t, server.Addr(), o), newStore(t, server.Addr(), o), newStore(t, server.Addr(), o)
	holder, c, d := claim(long), claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	join(t, dead, "n", claim(long), lease.Waiting) // never polls
	st := join(t, b, "n", c, lease.Waiting)
	std := join(t, b, "n", d, lease.Waiting)
	leave(t, a, "n", holder.ID)
	gets(t, b, "n", c, st)
	leave(t, b, "n", c.ID)
	gets(t, b, "n", d, std)
	if channels := mustDo(t, server, "PUBSUB", "CHANNELS").([]any); len(channels) != 0 {
		t.Errorf("subscribed: %v", channels)
	}
	if a.Features().Push {
		t.Error("a polling Store reports Push")
	}
}

func TestIdleSubscriptionEnds(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	b.subscriber.idle = 100 * time.Millisecond
	for range 2 {
		holder, c := claim(long), claim(long)
		join(t, a, "n", holder, lease.Held)
		st := join(t, b, "n", c, lease.Waiting)
		leave(t, a, "n", holder.ID)
		gets(t, b, "n", c, st)
		leave(t, b, "n", c.ID)
		eventually(t, "no subscription", func() bool { return len(mustDo(t, server, "PUBSUB", "CHANNELS").([]any)) == 0 })
	}
}

// A process that stalled may have lost its queue entries, although its subscription still responds.
func TestStalledProcessPolls(t *testing.T) {
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	b.subscriber.silence = silenceLimit
	c := claim(long)
	join(t, a, "n", claim(long), lease.Held)
	st := join(t, b, "n", c, lease.Waiting)
	mustDo(t, server, "DEL", b.keys.keys("n", "")[1], b.keys.keys("n", "")[2])
	elapsed.Sleep(10 * time.Second)
	mustDo(t, server, "PUBLISH", b.subscriber.channel, "whatever")
	ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
	defer cancel()
	if again, err := b.Wait(ctx, "n", c.ID, st.Rev); err != nil || again.Ticket <= st.Ticket {
		t.Errorf("%+v, was %+v, %v", again, st, err)
	}
}

// It pings before reconnecting, because a release during a reconnect would remove its waiter.
func TestStalledProcessKeepsItsSubscription(t *testing.T) {
	server := serve(t)
	a, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	b.subscriber.silence = silenceLimit
	c := claim(long)
	join(t, a, "n", claim(long), lease.Held)
	st := join(t, b, "n", c, lease.Waiting)
	before := b.subscriber.subscription()
	mustDo(t, server, "DEL", b.keys.keys("n", "")[protocol.QueueKey], b.keys.keys("n", "")[protocol.WaitersKey])
	elapsed.Sleep(10 * time.Second)
	ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
	defer cancel()
	if again, err := b.Wait(ctx, "n", c.ID, st.Rev); err != nil || again.Ticket <= st.Ticket {
		t.Errorf("%+v, was %+v, %v", again, st, err)
	}
	if now := b.subscriber.subscription(); now != before {
		t.Errorf("subscription %d was replaced by %d", before.id, now.id)
	}
}

func TestAConnectionThatTheClientReplacedIsANewSubscription(t *testing.T) {
	t.Parallel()
	server := serve(t)
	b := newStore(t, server.Addr(), Options{})
	before := b.subscriber.open(t.Context())
	b.subscriber.mu.Lock()
	err := b.subscriber.pubsub.Subscribe(t.Context(), "lock:more") // acknowledged like a resubscription
	b.subscriber.mu.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "another subscription", func() bool { return b.subscriber.subscription().id > before.id })
}

// A command that failed to acquire must be able to exit while background calls hang.
func TestCloseDoesNotWaitForAServerThatHangs(t *testing.T) {
	t.Parallel()
	for name, hang := range map[string]func(s *Store){
		"while it subscribes":         func(s *Store) { s.subscriber.start() },
		"while it writes its names":   func(s *Store) { s.mu.Lock(); defer s.mu.Unlock(); s.book.Enroll("n", "c") },
		"while it queries the run_id": func(s *Store) { s.identity.check() },
	} {
		t.Run(name, func(t *testing.T) {
			server := serve(t)
			r := relay.Start(t, server.Addr())
			s := newStore(t, r.Addr(), Options{})
			r.Freeze(relay.Both)
			hang(s)
			eventually(t, "a connection to the server", func() bool { return r.Connections() > 0 })
			began := time.Now()
			s.Close()
			if took := time.Since(began); took >= servertest.Patience {
				t.Errorf("closed after %v", took)
			}
		})
	}
}
