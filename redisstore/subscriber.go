package redisstore

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/lines"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// subscriber maintains the Store's subscription. A cluster has one per slot (see shards) and one for
// broadcasts. It starts when a claim first waits or is held for more than a moment, and stops when
// idle.
//
// It has its own receive loop (see receiver), because PubSub.Channel reconnects silently and loses
// the messages published in between. Here each connection is a new subscription, after which every
// waiter polls.
//
// A subscription has three channels. The process's channel never changes, so waiters stay reachable
// after a reconnect. The broadcast channel carries breaks, because a holder's channel is not
// stored. The marker is unique to the subscription: if the join script sees it, the join and the
// subscription reach the same server instance. That check costs 2 µs; reading the run_id costs 8.
type subscriber struct {
	s       *Store
	channel string
	sharded bool   // serves one cluster slot
	slot    uint16 // if sharded

	mu      sync.Mutex
	now     subscription
	next    uint64
	running bool
	settled chan struct{} // closed when the first attempt to subscribe has finished
	pubsub  *redis.PubSub
	dropped time.Time // when queued last closed a subscription

	idle    time.Duration // unsubscribe after this long without waiters
	silence time.Duration // reconnect after this long without a message
}

// subscription identifies one pub/sub connection. An id of 0 means none.
type subscription struct {
	in     *subscriber
	id     uint64
	marker string
}

const (
	pingEvery    = time.Second
	silenceLimit = pingEvery + lease.SwitchTimeout
	deniedPause  = 30 * time.Second
)

var (
	errPingTimeout  = errors.New("the subscription timed out")
	errReplaced     = errors.New("the client has replaced the subscription's connection")
	errClientClosed = errors.New("the client is closed")
	errIdle         = errors.New("no waiters or holders")
)

func (in *subscriber) init(s *Store) {
	in.s = s
	in.channel = s.keys.channel(s.process)
	in.idle, in.silence = time.Minute, silenceLimit
}

// subscription returns the current subscription.
func (in *subscriber) subscription() subscription {
	in.mu.Lock()
	defer in.mu.Unlock()

	sub := in.now
	sub.in = in
	return sub
}

// open waits for the server to acknowledge a subscription. After a timeout it returns none, and the
// claim polls while the loop keeps trying.
func (in *subscriber) open(ctx context.Context) subscription {
	settled := in.start()
	t := time.NewTimer(time.Second)
	defer t.Stop()
	select {
	case <-settled:
	case <-t.C:
	case <-ctx.Done():
	}
	return in.subscription()
}

func (in *subscriber) start() <-chan struct{} {
	in.mu.Lock()
	defer in.mu.Unlock()

	if in.running {
		return in.settled
	}
	in.settled = make(chan struct{})
	if in.sharded && !in.s.shards.begin() {
		close(in.settled) // at the limit, so these waiters poll
		return in.settled
	}
	in.running = true
	in.s.spawn(in.run)
	return in.settled
}

// queued is called when a claim was queued. known reports whether that server saw the subscription.
// If not, the subscription may have missed a failover, so queued replaces it. If a proxy hides
// subscribers, that does not help and waiters poll.
func (in *subscriber) queued(sub subscription, known bool) {
	if in.s.opts.Poll {
		return
	}
	in.start() // it may have stopped while idle
	in.mu.Lock()
	defer in.mu.Unlock()

	const dropInterval = 5 * time.Second // limits reconnections if the server never reports the subscription
	if !known && sub.id != 0 && in.now == sub && time.Since(in.dropped) > dropInterval {
		in.dropped = time.Now()
		_ = in.pubsub.Close()
	}
}

// run maintains a subscription while one is needed.
func (in *subscriber) run() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	for fails := 0; ; fails++ {
		began := time.Now()
		err := in.listen(ctx)
		protocol.ReloadSlots(ctx, in.s.client, err)
		const (
			firstPause   = 50 * time.Millisecond
			maxDoublings = 5 // enough to reach a second
		)
		pause := min(firstPause<<min(fails, maxDoublings), time.Second)
		if time.Since(began) > pingEvery {
			fails, pause = 0, 0
		}
		if dialFailed(err) || connectionLost(err) {
			in.s.identity.disconnected.Store(true)
		}
		if dialFailed(err) && in.s.hasClaims() { // a holder must find a restarted server before others do
			pause = min(pause, 2*firstPause)
		}
		var f *driver.Fault
		if errors.As(fault(err), &f) && (f.Kind == driver.Denied || f.Kind == driver.Refused) {
			pause = deniedPause
		}
		if in.down(err) {
			return
		}
		select {
		case <-time.After(pause/2 + rand.N(pause/2+1)):
		case <-in.s.quit:
		}
	}
}

// down clears the subscription and reports whether the loop must stop.
func (in *subscriber) down(err error) (stops bool) {
	in.mu.Lock()
	defer in.mu.Unlock()

	in.now, in.pubsub = subscription{}, nil
	in.settle()
	unneeded := errors.Is(err, errIdle) && !in.isNeeded()
	stops = unneeded || errors.Is(err, errClientClosed) || in.s.quitting()
	in.running = !stops
	if stops && in.sharded {
		in.s.shards.end()
	}
	return stops
}

func (in *subscriber) settle() {
	select {
	case <-in.settled:
	default:
		close(in.settled)
	}
}

// listen subscribes and receives until the connection fails.
func (in *subscriber) listen(ctx context.Context) error {
	pubsub, sub, err := in.dial()
	if err != nil {
		return err
	}
	defer pubsub.Close()
	channels, err := in.subscribe(ctx, pubsub, sub)
	if errors.Is(err, redis.ErrClosed) { // later, the same error can mean that only pubsub was closed
		return errClientClosed
	}
	if err != nil {
		return err
	}
	now := elapsed.Now()
	r := receiver{in: in, pubsub: pubsub, sub: sub, pendingAcks: channels, lastMessage: now, lastNeeded: now}
	return r.run(ctx)
}

func (in *subscriber) dial() (*redis.PubSub, subscription, error) {
	in.mu.Lock()
	defer in.mu.Unlock()

	if in.s.quitting() {
		return nil, subscription{}, errIdle
	}
	in.next++
	sub := subscription{in: in, id: in.next, marker: in.channel + "." + strconv.FormatUint(in.next, 10)}
	in.pubsub = in.s.client.Subscribe(context.Background()) // no channel yet: does not connect
	return in.pubsub, sub, nil
}

// up makes joins use the subscription. Every waiter then polls, because messages may have been lost
// or the server replaced.
func (in *subscriber) up(sub subscription) {
	in.mu.Lock()
	in.now = sub
	in.mu.Unlock()
	in.pollAll()

	in.mu.Lock()
	in.settle() // last, so that new waiters do not poll twice
	in.mu.Unlock()
	if protocol.ClusterOf(in.s.client) == nil {
		in.s.identity.check()
	}
}

// subscribe returns how many channels the server will acknowledge.
func (in *subscriber) subscribe(ctx context.Context, pubsub *redis.PubSub, sub subscription) (channels int, err error) {
	names := []string{in.channel, sub.marker}
	if in.sharded {
		return len(names), pubsub.SSubscribe(ctx, names...)
	}
	names = append(names, in.s.keys.breakChannel())
	return len(names), pubsub.Subscribe(ctx, names...)
}

// concerns reports whether this subscriber receives the name's grants.
func (in *subscriber) concerns(name string) bool {
	if protocol.ClusterOf(in.s.client) == nil {
		return true
	}
	return in.sharded && slot(in.s.keys.lock(name)) == in.slot
}

// pollAll makes all of this subscriber's waiters poll.
func (in *subscriber) pollAll() {
	in.s.mu.Lock()
	defer in.s.mu.Unlock()

	in.s.book.Subscribed(in.concerns, elapsed.Now())
}

// isNeeded reports whether the subscription is still needed: a claim waits for a grant, a hint was
// requested recently, or a holder wants to be notified of a break.
func (in *subscriber) isNeeded() bool {
	if slices.ContainsFunc(in.s.waiting.Names(), in.concerns) {
		return true
	}
	in.s.mu.Lock()
	defer in.s.mu.Unlock()

	if elapsed.Now().Sub(in.s.hinted) < silenceLimit {
		return true
	}
	return !in.sharded && !in.s.book.Empty() && in.s.Wanted()
}

func (in *subscriber) close() {
	in.mu.Lock()
	defer in.mu.Unlock()

	if in.pubsub != nil {
		_ = in.pubsub.Close() // interrupts the receive
	}
}

func isTimeout(err error) bool {
	var t interface{ Timeout() bool }
	return errors.As(err, &t) && t.Timeout()
}

// messages gives each message kind's field count and the positions of the claim ID and lock key.
// The position is -1 for a message without an ID.
var messages = map[string]struct{ fields, id, key int }{
	"g": {fields: 4, id: 0, key: 3},  // id, ticket, lease, key: the lock was granted to the claim
	"p": {fields: 3, id: 0, key: 2},  // id, time, key: the lock is free and will not be granted for that time
	"s": {fields: 3, id: -1, key: 1}, // time, key, seal: the name was sealed
	"l": {fields: 1, id: -1, key: 0}, // key: the queue was lost
	"b": {fields: 3, id: 0, key: 1},  // id, key, seal: an operator broke the lock (broadcast)
	"f": {fields: 1, id: -1, key: 0}, // key: the name is free (a requested hint)
}

// deliver handles one message.
func (s *Store) deliver(payload string) {
	kind, rest, _ := strings.Cut(payload, "\n")
	m, known := messages[kind]
	parts := strings.SplitN(rest, "\n", m.fields)
	whole := len(parts) == m.fields
	if !known || !whole {
		return
	}
	name, ok := s.keys.name(parts[m.key])
	id := ""
	if m.id >= 0 {
		id = parts[m.id]
	}
	switch {
	case !ok:
	case kind == "f":
		s.Tell(driver.Notice{Name: name, Free: true})
	case kind == "g":
		ticket, leaseMillis := parts[1], parts[2]
		s.onGrant(name, id, ticket, leaseMillis)
	default:
		s.mu.Lock()
		s.book.News(name, id, elapsed.Now())
		s.mu.Unlock()
		if kind == "b" {
			sealText := parts[len(parts)-1]
			seal := protocol.ParseSeal(sealText, 1)
			seal.For = 0 // the message has no duration
			s.Tell(driver.Notice{Name: name, ID: id, Seal: seal})
		}
	}
}

// onGrant passes a grant to its claim, or releases it if the claim has left.
func (s *Store) onGrant(name, id, ticket, leaseMillis string) {
	n, err := strconv.ParseUint(ticket, 10, 64)
	ms, err2 := strconv.ParseInt(leaseMillis, 10, 64)
	if err != nil || err2 != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	if _, ok := s.releasing.Load(heldClaim{name, id}); ok {
		return // a second release could overtake the holder's, which would then find the lock lost
	}
	if s.book.Given(name, id, n, protocol.Millis(ms), elapsed.Now()) {
		s.spawnLocked(func() {
			ctx, cancel := context.WithTimeout(context.Background(), lines.Grant)
			defer cancel()
			_, _ = s.leave(ctx, name, protocol.LeaveRequest{ID: id, OnlyTicket: ticket, Tombstone: protocol.Never})
		})
	}
}

// watchBreaks subscribes to break notifications. It is called only for locks held longer than indexPause.
func (in *subscriber) watchBreaks() {
	if in.s.Wanted() && !in.s.opts.Poll {
		in.start()
	}
}

func (s *Store) quitting() bool {
	select {
	case <-s.quit:
		return true
	default:
		return false
	}
}

// spawn starts a goroutine that Close waits for. It does nothing after Close.
func (s *Store) spawn(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.spawnLocked(f)
}

func (s *Store) spawnLocked(f func()) {
	if !s.closed {
		s.work.Go(f)
	}
}
