package protocol

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// AllReplicas is the value of [Replicas].Want that waits for every replica.
const AllReplicas = -1

// Replicas makes a write count only after a number of replicas acknowledge it.
//
// Only waiting for all of them covers every failover, because any replica may be promoted.
type Replicas struct {
	Want       int                                // AllReplicas or a count
	Known      func(context.Context) (int, error) // counts them, including disconnected ones; may be nil
	CountEvery time.Duration                      // how often Known is called
	TooFew     func(have, need int) error         // returns the error for a write that too few acknowledged

	ReadTimeout time.Duration // of the client; a borrowed connection does not expose it

	mu       sync.Mutex
	most     int // the most ever connected; if Known is set, the number last connected
	expected int // the last result of Known
	counted  time.Time
}

// countTimeout limits a call of Known in the background.
const countTimeout = 10 * time.Second

// Guard is the [Guard] that checks every write.
func (r *Replicas) Guard(ctx context.Context, client Conn, _ string, _ Write) (Check, error) {
	if err := r.count(ctx, client); err != nil {
		return nil, err
	}
	return r.check, nil
}

// check is the [Check] of a write.
func (r *Replicas) check(ctx context.Context, pipe redis.Pipeliner, client Conn) Receipt {
	waited := QueueWait(ctx, pipe, client, r.needed(), r.ReadTimeout)
	var info *redis.StringCmd
	if r.Want == AllReplicas {
		info = pipe.Info(ctx, "replication")
	}
	return func() error { return r.confirm(waited, info) }
}

// confirm returns nil if enough replicas acknowledged the write. With info, it recounts them, because
// one may have been added.
func (r *Replicas) confirm(waited *redis.IntCmd, info *redis.StringCmd) error {
	if err := waited.Err(); err != nil {
		return err
	}
	if info != nil {
		if err := info.Err(); err != nil {
			return err
		}
		r.saw(info.Val())
	}
	need := r.needed()
	if have := int(waited.Val()); need == 0 || have < need {
		return r.TooFew(have, need)
	}
	return nil
}

// count updates the replica count for AllReplicas. Only the first call waits for the sentinels, so
// that a hung sentinel cannot delay renewals.
func (r *Replicas) count(ctx context.Context, client Conn) error {
	if r.Want != AllReplicas {
		return nil
	}
	r.mu.Lock()
	due, first := time.Since(r.counted) > r.CountEvery, max(r.most, r.expected) == 0
	if due {
		r.counted = time.Now()
	}
	r.mu.Unlock()
	if !first {
		if due && r.Known != nil {
			go r.recount(context.WithoutCancel(ctx))
		}
		return nil
	}
	if r.Known != nil {
		n, err := r.Known(ctx)
		if err != nil {
			return fmt.Errorf("cannot count the replicas: %w", err)
		}
		r.expect(n)
	}
	info, err := client.Info(ctx, "replication").Result()
	if err != nil {
		return err
	}
	r.saw(info)
	return nil
}

// recount runs in the background.
func (r *Replicas) recount(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	if n, err := r.Known(ctx); err == nil {
		r.expect(n)
	}
}

// expect sets the expected count, which decreases when a replica is removed.
func (r *Replicas) expect(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.expected = n
}

// saw records the output of INFO replication. Without Known, a disconnected replica still
// counts, because it may return as the master.
func (r *Replicas) saw(info string) {
	n := len(ParseReplication(info).Replicas)
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.Known == nil {
		n = max(n, r.most)
	}
	r.most = n
}

// needed returns how many replicas must acknowledge a write. Callers must treat 0 as a failure,
// because WAIT 0 always succeeds.
func (r *Replicas) needed() int {
	if r.Want != AllReplicas {
		return r.Want
	}
	r.mu.Lock()
	defer r.mu.Unlock()

	return max(r.most, r.expected)
}
