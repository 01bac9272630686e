package protocol

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"
)

// A Write is the purpose of a script whose effect a failover can undo.
type Write uint8

const (
	Grant      Write = iota // it may acquire a lock
	Extension               // it renews locks
	Record                  // it seals or breaks a lock
	Release                 // it only frees a lock
	Expendable              // it withdraws a claim, or belongs to the fill of a cache
)

// A Guard returns the check for a write to the server of a lock key, or nil if that write needs none.
// A nil Guard checks nothing.
type Guard func(ctx context.Context, client Conn, key string, w Write) (Check, error)

// Prepare calls g, unless it is nil.
func (g Guard) Prepare(ctx context.Context, client Conn, key string, w Write) (Check, error) {
	if g == nil {
		return nil, nil
	}
	return g(ctx, client, key, w)
}

// A Check queues commands after a script, in a pipeline that belongs to client.
//
// WAIT covers the writes of its connection, so it must be in that pipeline. It does not block inside a
// script or MULTI. Since Redis 7.2 it succeeds on a connection that has written nothing, so a script
// that reports "held" always writes; see extend in scripts/shares.lua.
type Check func(ctx context.Context, pipe redis.Pipeliner, client Conn) Receipt

// Add calls c, unless it is nil.
func (c Check) Add(ctx context.Context, pipe redis.Pipeliner, client Conn) Receipt {
	if c == nil {
		return nil
	}
	return c(ctx, pipe, client)
}

// A Receipt evaluates the responses to a Check.
type Receipt func() error

// Confirmed returns nil if the write counts. A nil Receipt confirms every write.
func (r Receipt) Confirmed() error {
	if r == nil {
		return nil
	}
	return r()
}

// ErrRepeat reports a write whose Check did not suffice, because the server's state had changed. The Check
// of a repeated write reflects that state.
var ErrRepeat = errors.New("the master's state changed before a replica had confirmed the write")

// MaxWait is the longest timeout of WAIT.
const MaxWait = time.Second

// QueueWait queues a WAIT for n replicas, which lasts at most timeout.
//
// It also ends before the deadline and before the read timeout, so that missing replicas do not
// look like an unresponsive server. Its timeout is never 0, which means forever.
func QueueWait(ctx context.Context, pipe redis.Pipeliner, n int, timeout, readTimeout time.Duration) *redis.IntCmd {
	if readTimeout > 0 {
		timeout = min(timeout, readTimeout/2)
	}
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)*3/4) // leaves a quarter of the time for the response
	}
	timeout = max(timeout.Truncate(time.Millisecond), time.Millisecond)
	cmd := redis.NewIntCmd(ctx, "wait", n, timeout.Milliseconds())
	_ = pipe.Process(ctx, cmd) // the command records any error
	return cmd
}
