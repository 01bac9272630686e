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
)

// inbox is the one subscription of the process; on a cluster that of a slot, see shards, and one more for what all processes may have to know.
// It begins when a claim has to wait for the first time, or is held for more than a moment, and ends when none has for a while.
//
// The receiving loop is our own. The client's channel helper connects again behind its user's back, and what was published in between is
// lost without a word. Here each connection is a subscription of its own, and after each new one every waiting claim asks where it stands.
//
// A subscription has three channels. Messages go to the process's channel, which stays the same, so that a waiter that was queued before a
// reconnect is still found. Breaks are told to all processes: a holder's channel stands nowhere. The marker is only this subscription's:
// the join script asks the server whether it knows it. If so, the server that answers the join is the one that this subscription is
// connected to, in the same run. That costs 2 µs in the one join that queues; the server's run_id costs 8.
type inbox struct {
	s       *Store
	channel string
	sharded bool   // it is that of a cluster's slot
	slot    uint16 // which

	mu      sync.Mutex
	now     subscription
	next    uint64
	running bool
	settled chan struct{} // closed when the loop has subscribed, or failed to, for the first time
	pubsub  *redis.PubSub
	dropped time.Time // when queued last ended a subscription

	idle    time.Duration // without a waiter for that long there is no subscription
	silence time.Duration // nothing heard for that long: it is dead
}

// subscription is one connection that messages come on; with an id of 0 there is none.
type subscription struct {
	in     *inbox
	id     uint64
	marker string
}

const (
	pingEvery   = time.Second
	silent      = 2 * time.Second
	deniedPause = 30 * time.Second
)

var (
	errSilent       = errors.New("the subscription is silent")
	errReplaced     = errors.New("the client has replaced the subscription's connection")
	errClientClosed = errors.New("the client is closed")
	errIdle         = errors.New("nobody waits or holds")
)

func (in *inbox) init(s *Store) {
	in.s = s
	in.channel = s.keys.channel(s.process)
	in.idle, in.silence = time.Minute, silent
}

// subscription returns the one that is up.
func (in *inbox) subscription() subscription {
	in.mu.Lock()
	defer in.mu.Unlock()

	sub := in.now
	sub.in = in
	return sub
}

// open returns a subscription that the server has acknowledged. If there is none in
// time it returns none, and the claim polls; the loop goes on trying.
func (in *inbox) open(ctx context.Context) subscription {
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

func (in *inbox) start() <-chan struct{} {
	in.mu.Lock()
	defer in.mu.Unlock()

	if in.running {
		return in.settled
	}
	in.settled = make(chan struct{})
	if in.sharded && !in.s.shards.begin() {
		close(in.settled) // too many already: who waits here polls
		return in.settled
	}
	in.running = true
	in.s.spawn(in.run)
	return in.settled
}

// queued is told of a claim that waits, and whether the server that queued it knows the subscription. If not, there is none yet; or it is
// on another server than the commands, after a fail-over that it did not notice, and is made anew. If that does not help, a proxy hides the
// subscribers, and waiters poll.
func (in *inbox) queued(sub subscription, known bool) {
	if in.s.opts.Poll {
		return
	}
	in.start() // it may have ended meanwhile, because no claim waited
	in.mu.Lock()
	defer in.mu.Unlock()

	if !known && sub.id != 0 && in.now == sub && time.Since(in.dropped) > 5*time.Second {
		in.dropped = time.Now()
		_ = in.pubsub.Close()
	}
}

// run keeps a subscription up for as long as somebody waits.
func (in *inbox) run() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	for fails := 0; ; fails++ {
		began := time.Now()
		err := in.listen(ctx)
		moved(ctx, in.s.client, err)
		pause := min(50*time.Millisecond<<min(fails, 5), time.Second)
		if time.Since(began) > pingEvery {
			fails, pause = 0, 0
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

// down ends a subscription and reports whether the loop is over.
func (in *inbox) down(err error) (over bool) {
	in.mu.Lock()
	defer in.mu.Unlock()

	in.now, in.pubsub = subscription{}, nil
	in.settle()
	over = errors.Is(err, errIdle) && !in.listens() || errors.Is(err, errClientClosed) || in.s.quitting()
	in.running = !over
	if over && in.sharded {
		in.s.shards.end()
	}
	return over
}

func (in *inbox) settle() {
	select {
	case <-in.settled:
	default:
		close(in.settled)
	}
}

// listen subscribes and receives until the connection fails.
func (in *inbox) listen(ctx context.Context) error {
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
	heard, idle := elapsed.Now(), elapsed.Now()
	asked := false // since something was heard
	for acks := 0; ; {
		message, err := pubsub.ReceiveTimeout(ctx, pingEvery)
		now := elapsed.Now()
		switch {
		case in.s.quitting():
			return errIdle
		case err != nil && isTimeout(err):
			if asked && now.Sub(heard) >= in.silence { // mutant: silent-subscription
				return errSilent // else it may be this process that did not run
			}
			asked = true
			if acks == channels {
				if in.s.sentinel || in.s.identity.missed() {
					in.s.lookWho() // the client may have moved on, and this connection not
				}
				if in.listens() {
					idle = now
				} else if now.Sub(idle) > in.idle {
					return errIdle
				}
			}
			if err := pubsub.Ping(ctx); err != nil {
				return err
			}
			continue
		case err != nil:
			return err
		}
		// The pings come each second. If nothing was received for much longer it was this
		// process that did not run, and what its places have come to is unknown.
		if acks == channels && now.Sub(heard) > in.silence {
			in.lookEverywhere()
		}
		heard, asked = now, false
		switch m := message.(type) {
		case *redis.Subscription:
			if acks++; acks > channels { // mutant: replaced-connection
				return errReplaced
			}
			if acks == channels {
				in.up(sub)
			}
		case *redis.Message:
			in.s.deliver(m.Payload)
		}
	}
}

func (in *inbox) dial() (*redis.PubSub, subscription, error) {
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

// up makes the subscription the one that joins name, and lets every claim that waits
// look where it stands: messages may have been lost, the server may be another.
func (in *inbox) up(sub subscription) {
	in.mu.Lock()
	in.now = sub // mutant: look-after-subscribe
	in.mu.Unlock()
	in.lookEverywhere()

	in.mu.Lock()
	in.settle() // after that: who begins to wait now has no reason to look twice
	in.mu.Unlock()
	if clusterOf(in.s.client) == nil {
		in.s.lookWho()
	}
}

// subscribe returns how many channels the server will acknowledge.
func (in *inbox) subscribe(ctx context.Context, pubsub *redis.PubSub, sub subscription) (channels int, err error) {
	if in.sharded {
		return 2, pubsub.SSubscribe(ctx, in.channel, sub.marker)
	}
	return 3, pubsub.Subscribe(ctx, in.channel, sub.marker, in.s.keys.news())
}

// concerns reports whether the name's grants come here.
func (in *inbox) concerns(name string) bool {
	return clusterOf(in.s.client) == nil || in.sharded && slot(in.s.keys.lock(name)) == in.slot
}

// lookEverywhere lets every claim that waits here ask where it stands.
func (in *inbox) lookEverywhere() {
	in.s.mu.Lock()
	defer in.s.mu.Unlock()

	in.s.book.Subscribed(in.concerns, elapsed.Now())
}

// listens reports whether this process has something to be told here: that it is its turn, or that what it holds was broken.
func (in *inbox) listens() bool {
	if slices.ContainsFunc(in.s.waiting.Names(), in.concerns) {
		return true
	}
	in.s.mu.Lock()
	defer in.s.mu.Unlock()

	return elapsed.Now().Sub(in.s.hinted) < silent || !in.sharded && !in.s.book.Empty() && in.s.Wanted()
}

func (in *inbox) close() {
	in.mu.Lock()
	defer in.mu.Unlock()

	if in.pubsub != nil {
		_ = in.pubsub.Close() // ends the receive
	}
}

func isTimeout(err error) bool {
	var t interface{ Timeout() bool }
	return errors.As(err, &t) && t.Timeout()
}

// messages says how many fields each kind of message has, and which of them are the claim's ID and the lock's key.
var messages = map[string]struct{ fields, id, key int }{
	"g": {4, 0, 3},  // id, ticket, lease, key: the lock is given to that claim
	"p": {3, 0, 2},  // id, time, key: the lock is free, and no claim is given it for so long
	"s": {3, -1, 1}, // time, key, seal: the name was closed
	"l": {1, -1, 0}, // key: the queue was lost
	"b": {3, 0, 1},  // id, key, seal: an operator has broken that hold, of whatever process
	"f": {1, -1, 0}, // key: the name is free, for a process that has asked for a hint
}

// deliver takes a message in.
func (s *Store) deliver(payload string) {
	kind, rest, _ := strings.Cut(payload, "\n")
	m, known := messages[kind]
	parts, whole := cutAll(rest, m.fields)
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
		s.given(name, id, parts[1], parts[2])
	default:
		s.mu.Lock()
		s.book.News(name, id, elapsed.Now())
		s.mu.Unlock()
		if kind == "b" {
			seal := parseSeal(parts[2], 1)
			seal.For = 0 // how long it lasts is not part of it
			s.Tell(driver.Notice{Name: name, ID: id, Seal: seal})
		}
	}
}

// given hands the lock to a claim of this process, or gives it back.
func (s *Store) given(name, id, ticket, lasts string) {
	n, err := strconv.ParseUint(ticket, 10, 64)
	ms, err2 := strconv.ParseInt(lasts, 10, 64)
	if err != nil || err2 != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.book.Given(name, id, n, millis(ms), elapsed.Now()) {
		s.spawnLocked(func() {
			ctx, cancel := context.WithTimeout(context.Background(), lines.Grant)
			defer cancel()
			_, _ = s.leave(ctx, name, leaving{id: id, only: ticket, remember: "no"}) // mutant: unwanted-grant-returned
		})
	}
}

// hear subscribes to break notifications. It is called only for locks held longer than indexPause.
func (in *inbox) hear() {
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

// spawn starts a goroutine that Close waits for, unless it is too late for that.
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
