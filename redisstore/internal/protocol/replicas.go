package protocol

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// AllReplicas is the value of [Replicas].Want that waits for every replica.
const AllReplicas = -1

// Replicas makes a write count only after replicas acknowledge it. A nil value waits for none.
//
// WAIT covers the writes of its connection, so it follows the script in the same pipeline. It does
// not block inside a script or MULTI. Since Redis 7.2 it succeeds on a connection that has written
// nothing, so a script that reports "held" always writes; see extend in scripts/shares.lua.
//
// Waiting for one of two replicas is not enough: a failover may promote the other, which allows two
// holders.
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

const (
	countTimeout   = 10 * time.Second // for a call of Known in the background
	maxReplicaWait = time.Second      // the longest wait for replicas in one call
)

// ReplicaWait is the WAIT that follows a script in its pipeline. A nil value does nothing.
type ReplicaWait struct {
	r    *Replicas
	need int

	waited *redis.IntCmd
	info   *redis.StringCmd
}

// Prepare prepares the WAIT for the next script.
func (r *Replicas) Prepare(ctx context.Context, client Conn) (*ReplicaWait, error) {
	if r == nil {
		return nil, nil
	}
	if err := r.count(ctx, client); err != nil {
		return nil, err
	}
	return &ReplicaWait{r: r, need: r.needed()}, nil
}

// Add queues the WAIT in pipe, which belongs to client.
func (b *ReplicaWait) Add(ctx context.Context, pipe redis.Pipeliner, client Conn) {
	if b == nil {
		return
	}
	b.waited = redis.NewIntCmd(ctx, "wait", b.need, b.r.waitTimeout(ctx, client).Milliseconds())
	_ = pipe.Process(ctx, b.waited) // the command records any error
	if b.r.Want == AllReplicas {
		b.info = pipe.Info(ctx, "replication")
	}
}

// Confirmed returns nil if enough replicas acknowledged the write. It recounts them, because one
// may have been added.
func (b *ReplicaWait) Confirmed() error {
	if b == nil {
		return nil
	}
	if err := b.waited.Err(); err != nil {
		return err
	}
	if b.info != nil {
		if err := b.info.Err(); err != nil {
			return err
		}
		b.r.saw(b.info.Val())
	}
	need := b.r.needed()
	if have := int(b.waited.Val()); need == 0 || have < need {
		return b.r.TooFew(have, need)
	}
	return nil
}

// waitTimeout returns the timeout for WAIT. It is shorter than the deadline and the read timeout, so
// that missing replicas do not look like an unresponsive server. It is never 0, which means forever.
func (r *Replicas) waitTimeout(ctx context.Context, client Conn) time.Duration {
	d, read := maxReplicaWait, r.ReadTimeout
	if node, ok := client.(*redis.Client); ok {
		read = node.Options().ReadTimeout
	}
	if read > 0 {
		d = min(d, read/2)
	}
	if deadline, ok := ctx.Deadline(); ok {
		d = min(d, time.Until(deadline)*3/4) // leaves a quarter of the time for the response
	}
	return max(d, time.Millisecond)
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
	n := connected(info)
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.Known == nil {
		n = max(n, r.most)
	}
	r.most = n
}

// connected counts the replicas in INFO replication. It skips backups (redis-cli --rdb), which have
// port=0.
func connected(info string) (n int) {
	for line := range strings.Lines(info) {
		name, about, _ := strings.Cut(strings.TrimSpace(line), ":")
		if number, ok := strings.CutPrefix(name, "slave"); !ok || strings.Trim(number, "0123456789") != "" {
			continue
		}
		if fields := strings.Split(about, ","); !slices.Contains(fields, "port=0") {
			n++
		}
	}
	return n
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
