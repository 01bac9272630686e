package redisstore

import (
	"context"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// receiver reads the messages of one subscription, and pings the server while there are none.
type receiver struct {
	in     *subscriber
	pubsub *redis.PubSub
	sub    subscription

	pendingAcks int           // the channels that the server has not acknowledged yet
	lastMessage lease.Instant // when the latest message or pong arrived
	lastNeeded  lease.Instant // when the subscription was last found to be needed
	pinged      bool          // a ping was sent since the latest message
}

// run receives until the connection fails or is no longer needed.
func (r *receiver) run(ctx context.Context) error {
	for {
		message, err := r.pubsub.ReceiveTimeout(ctx, pingEvery)
		now := elapsed.Now()
		switch {
		case r.in.s.quitting():
			return errIdle
		case err == nil:
			err = r.handleMessage(message, now)
		case isTimeout(err):
			err = r.handleTimeout(ctx, now)
		}
		if err != nil {
			return err
		}
	}
}

func (r *receiver) established() bool { return r.pendingAcks == 0 }

func (r *receiver) handleMessage(message any, now lease.Instant) error {
	// Pongs arrive every second. After a much longer gap, this process has stalled and its waiters
	// may have been removed.
	if r.established() && now.Sub(r.lastMessage) > r.in.silence {
		r.in.pollAll()
	}
	r.lastMessage, r.pinged = now, false
	switch m := message.(type) {
	case *redis.Subscription:
		if r.established() {
			return errReplaced
		}
		r.pendingAcks--
		if r.established() {
			r.in.up(r.sub)
		}
	case *redis.Message:
		r.in.s.deliver(m.Payload)
	}
	return nil
}

// handleTimeout pings the server, unless the subscription has failed or is idle.
func (r *receiver) handleTimeout(ctx context.Context, now lease.Instant) error {
	if r.pinged && now.Sub(r.lastMessage) >= r.in.silence {
		return errPingTimeout // without a ping, this process itself may have stalled
	}
	r.pinged = true
	if !r.established() {
		return r.pubsub.Ping(ctx)
	}
	if s := r.in.s; s.kind.Sentinel || s.identity.missed() {
		s.identity.check() // the client may have failed over without this connection
	}
	if r.in.isNeeded() {
		r.lastNeeded = now
	} else if now.Sub(r.lastNeeded) > r.in.idle {
		return errIdle
	}
	return r.pubsub.Ping(ctx)
}
