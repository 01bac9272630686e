package relay

import (
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"time"
)

const dialTimeout = time.Minute

// A link pairs a client connection with a server connection. Each direction has a reader and a
// writer goroutine with a queue between them, so reading continues while delivery is delayed.
type link struct {
	relay    *Relay
	client   *net.TCPConn
	requests *lane
	replies  *lane
	once     sync.Once
	closed   chan struct{}

	// Guarded by the relay.

	server     conn // nil until connected
	pending    []pending
	subscribed bool // replies are no longer matched to requests
}

type conn interface {
	net.Conn
	CloseWrite() error
}

// A pending request has not received its reply.
type pending struct {
	trap       *Trap // for the reply
	subscribes bool
}

// A lane holds the messages in flight in one direction.
type lane struct {
	direction Direction
	wakeup    chan struct{}
	queue     []frame // guarded by the relay
}

// A frame is a complete message or, if raw is nil, the end of the stream.
type frame struct {
	raw   []byte
	due   time.Time
	held  *Trap
	reset bool // the relay ends the stream, not the sender
}

func newLink(r *Relay, client *net.TCPConn) *link {
	return &link{
		relay:    r,
		client:   client,
		requests: &lane{direction: Requests, wakeup: make(chan struct{}, 1)},
		replies:  &lane{direction: Replies, wakeup: make(chan struct{}, 1)},
		closed:   make(chan struct{}),
	}
}

func (l *link) run() {
	defer l.relay.remove(l)
	if !l.connect() {
		l.cut()
		return
	}
	var wg sync.WaitGroup
	wg.Go(l.readRequests)
	wg.Go(l.writeRequests)
	wg.Go(l.readReplies)
	wg.Go(l.writeReplies)
	wg.Wait()
	l.end(false)
}

// discard serves a blackholed connection.
func (l *link) discard() {
	defer l.relay.remove(l)
	_, _ = io.Copy(io.Discard, l.client)
	l.end(false)
}

func (l *link) connect() bool {
	network := "tcp"
	if strings.HasPrefix(l.relay.upstream, "/") {
		network = "unix"
	}
	server, err := net.DialTimeout(network, l.relay.upstream, dialTimeout)
	if err != nil {
		return false // tests stop servers deliberately
	}
	l.relay.mu.Lock()
	defer l.relay.mu.Unlock()

	select {
	case <-l.closed:
		server.Close()
		return false
	default:
		l.server = server.(conn)
		return true
	}
}

func (l *link) readRequests() {
	parser := newParser(l.client)
	for {
		raw, args, err := parser.request()
		if err != nil {
			l.ended(l.requests, err)
			return
		}
		l.queueRequest(raw, args)
	}
}

func (l *link) queueRequest(raw []byte, args []string) {
	r := l.relay
	r.mu.Lock()
	defer r.mu.Unlock()

	f := frame{raw: raw}
	if len(args) > 0 {
		command := strings.ToUpper(args[0])
		r.requests[command]++
		u := pending{subscribes: command == "SUBSCRIBE" || command == "PSUBSCRIBE" || command == "SSUBSCRIBE"}
		f.held, u.trap = r.takeTraps(args)
		if f.held == nil && r.stalled != nil && r.stalled(args) {
			f.held = &Trap{caught: make(chan struct{})} // never released
		}
		l.pending = append(l.pending, u)
	}
	if f.held != nil {
		close(f.held.caught)
	}
	l.push(l.requests, f)
}

func (l *link) readReplies() {
	parser := newParser(l.server)
	for {
		raw, err := parser.reply()
		if err != nil {
			l.ended(l.replies, err)
			return
		}
		l.queueReply(raw)
	}
}

func (l *link) queueReply(raw []byte) {
	l.relay.mu.Lock()
	defer l.relay.mu.Unlock()

	trap, lost := l.matchReply(raw)
	if trap == nil {
		if !lost {
			l.push(l.replies, frame{raw: raw})
		}
		return
	}
	close(trap.caught)
	if trap.action == cutReply {
		// Queue the reset so that earlier replies are delivered.
		l.push(l.replies, frame{reset: true})
	}
}

// matchReply returns the trap of the request that raw replies to, if any. lost reports whether raw
// is a pub/sub message to drop.
func (l *link) matchReply(raw []byte) (trap *Trap, lost bool) {
	if !l.subscribed && len(l.pending) > 0 && l.pending[0].subscribes {
		l.subscribed, l.pending = true, nil
	}
	if l.subscribed {
		return nil, l.relay.dropMessages && isMessage(raw)
	}
	if isPush(raw) || len(l.pending) == 0 {
		return nil, false // unsolicited: an invalidation, or an error before a disconnect
	}
	trap = l.pending[0].trap
	l.pending = l.pending[1:]
	return trap, false
}

// ended queues the end of the stream. A partial last message is discarded.
func (l *link) ended(lane *lane, err error) {
	if errors.Is(err, errProtocol) {
		l.relay.report(err)
		l.cut()
		return
	}
	l.relay.mu.Lock()
	defer l.relay.mu.Unlock()

	l.push(lane, frame{})
}

func (l *link) writeRequests() {
	l.write(l.requests, l.server)
	// The client may have closed only its sending side. A server never does that.
	_ = l.server.CloseWrite()
}

func (l *link) writeReplies() {
	reset := l.write(l.replies, l.client)
	l.end(reset)
}

// write delivers frames until the stream ends. It ignores write errors, because a held request must
// still reach the server after its client has disconnected.
func (l *link) write(lane *lane, to net.Conn) (reset bool) {
	for {
		f, ok := l.next(lane)
		if !ok || f.raw == nil {
			return f.reset
		}
		_, _ = to.Write(f.raw)
	}
}

// next waits for the next deliverable frame. It returns false if the link is closed.
func (l *link) next(lane *lane) (frame, bool) {
	for {
		f, ready, wait := l.relay.head(lane)
		if ready {
			return f, true
		}
		var due <-chan time.Time
		if wait > 0 {
			due = time.After(wait)
		}
		select {
		case <-l.closed:
			return frame{}, false
		case <-lane.wakeup:
		case <-due:
		}
	}
}

// head dequeues the first frame if it is deliverable. If it is only delayed, head returns the
// remaining delay.
func (r *Relay) head(lane *lane) (f frame, ready bool, wait time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if len(lane.queue) == 0 || r.frozen&lane.direction != 0 {
		return frame{}, false, 0
	}
	f = lane.queue[0]
	if f.held != nil && !f.held.released {
		return frame{}, false, 0
	}
	if wait := time.Until(f.due); wait > 0 {
		return frame{}, false, wait
	}
	lane.queue = lane.queue[1:]
	return f, true, 0
}

// push queues a frame. The caller must hold the relay's mutex.
func (l *link) push(lane *lane, f frame) {
	f.due = time.Now().Add(l.relay.delay[lane.direction])
	lane.queue = append(lane.queue, f)
	lane.notify()
}

func (l *link) wake() {
	l.requests.notify()
	l.replies.notify()
}

func (l *lane) notify() {
	select {
	case l.wakeup <- struct{}{}:
	default:
	}
}

func (l *link) cut() { l.end(true) }

// end closes both connections and discards the data in flight.
func (l *link) end(hard bool) {
	l.once.Do(func() {
		l.relay.mu.Lock()
		close(l.closed)
		server := l.server
		l.relay.mu.Unlock()

		if hard {
			reset(l.client)
		} else {
			l.client.Close()
		}
		if server != nil {
			server.Close()
		}
	})
}

// reset closes a connection with a TCP reset.
func reset(c *net.TCPConn) {
	_ = c.SetLinger(0)
	c.Close()
}
