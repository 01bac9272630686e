package redisstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// AllReplicas is the value of [Options].Replicas that waits for every replica.
const AllReplicas = -1

// replicas implements Options.Replicas: a write counts only after replicas acknowledge it.
//
// WAIT covers the writes of its connection, so it follows the script in the same pipeline. It does
// not block inside a script or MULTI. Since Redis 7.2 it succeeds on a connection that has written
// nothing, so a script that reports "held" always writes; see extend in scripts/shares.lua.
//
// Waiting for one of two replicas is not enough: a failover may promote the other, which allows two
// holders.
type replicas struct {
	want  int                                // AllReplicas or a count
	known func(context.Context) (int, error) // Options.KnownReplicas; may be nil

	readTimeout time.Duration // of the client; a borrowed connection does not expose it

	mu       sync.Mutex
	most     int // the most ever connected; if known is set, the number last connected
	expected int // the last result of known
	counted  time.Time
}

const (
	countEvery     = 10 * time.Second // how often known is called
	maxReplicaWait = time.Second      // the longest wait for replicas in one call
)

// newReplicas returns nil if o.Replicas is 0.
func newReplicas(o Options) (*replicas, error) {
	switch {
	case o.Replicas < AllReplicas:
		return nil, fmt.Errorf("invalid Replicas %d; use a non-negative number or AllReplicas", o.Replicas)
	case o.Replicas != AllReplicas && o.KnownReplicas != nil:
		return nil, fmt.Errorf("KnownReplicas requires Replicas to be AllReplicas, not %d", o.Replicas)
	case o.Replicas == 0:
		return nil, nil
	}
	return &replicas{want: o.Replicas, known: o.KnownReplicas}, nil
}

// SentinelReplicas returns a function for [Options].KnownReplicas that counts a service's replicas,
// including those that are down. It queries all sentinels and uses the highest count. After the
// first response it waits at most a second for the others.
//
// Sentinels remember removed replicas. After removing one, run this on each sentinel:
//
//	SENTINEL RESET SERVICE
func SentinelReplicas(service string, sentinels ...*redis.SentinelClient) func(context.Context) (int, error) {
	type answer struct {
		n   int
		err error
	}
	return func(ctx context.Context) (int, error) {
		answers := make(chan answer, len(sentinels))
		for _, s := range sentinels {
			go func() {
				all, err := s.Replicas(ctx, service).Result()
				n := 0
				for _, about := range all {
					if about["port"] != "0" { // port 0 is a backup, which cannot be promoted
						n++
					}
				}
				answers <- answer{n, err}
			}()
		}
		most, errs := 0, []error(nil)
		var late <-chan time.Time
		for range sentinels {
			select {
			case a := <-answers:
				most, errs = max(most, a.n), append(errs, a.err)
			case <-late:
				return most, nil
			}
			if most > 0 && late == nil {
				late = time.After(maxReplicaWait)
			}
		}
		if most == 0 {
			return 0, errors.Join(errs...)
		}
		return most, nil
	}
}

// replicaWait is the WAIT that follows a script in its pipeline. A nil value does nothing.
type replicaWait struct {
	r    *replicas
	need int

	waited *redis.IntCmd
	info   *redis.StringCmd
}

// wait prepares the WAIT for the next script.
func (r *replicas) wait(ctx context.Context, client conn) (*replicaWait, error) {
	if r == nil {
		return nil, nil
	}
	if err := r.count(ctx, client); err != nil {
		return nil, err
	}
	return &replicaWait{r: r, need: r.needed()}, nil
}

func (b *replicaWait) add(ctx context.Context, pipe redis.Pipeliner, client conn) {
	if b == nil {
		return
	}
	b.waited = redis.NewIntCmd(ctx, "wait", b.need, b.r.waitTimeout(ctx, client).Milliseconds())
	_ = pipe.Process(ctx, b.waited) // the command records any error
	if b.r.want == AllReplicas {
		b.info = pipe.Info(ctx, "replication")
	}
}

// confirmed returns nil if enough replicas acknowledged the write. It recounts them, because one
// may have been added.
func (b *replicaWait) confirmed() error {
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
	if have := int(b.waited.Val()); need == 0 || have < need { // mutant: enough-replicas
		return &TooFewReplicasError{Have: have, Need: need, sentinel: b.r.known != nil}
	}
	return nil
}

// waitTimeout returns the timeout for WAIT. It is shorter than the deadline and the read timeout, so
// that missing replicas do not look like an unresponsive server. It is never 0, which means forever.
func (r *replicas) waitTimeout(ctx context.Context, client conn) time.Duration {
	d, read := maxReplicaWait, r.readTimeout
	if node, ok := client.(*redis.Client); ok {
		read = node.Options().ReadTimeout
	}
	if read > 0 {
		d = min(d, read/2)
	}
	if deadline, ok := ctx.Deadline(); ok {
		d = min(d, time.Until(deadline)*3/4)
	}
	return max(d, time.Millisecond)
}

// count updates the replica count for AllReplicas. Only the first call waits for the sentinels, so
// that a hung sentinel cannot delay renewals.
func (r *replicas) count(ctx context.Context, client conn) error {
	if r.want != AllReplicas {
		return nil
	}
	r.mu.Lock()
	due, first := time.Since(r.counted) > countEvery, max(r.most, r.expected) == 0
	if due {
		r.counted = time.Now()
	}
	r.mu.Unlock()
	if !first {
		if due && r.known != nil {
			go r.recount(context.WithoutCancel(ctx)) // mutant: hanging-sentinel
		}
		return nil
	}
	if r.known != nil {
		n, err := r.known(ctx)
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
func (r *replicas) recount(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, countEvery)
	defer cancel()
	if n, err := r.known(ctx); err == nil {
		r.expect(n)
	}
}

// expect sets the expected count, which decreases when a replica is removed.
func (r *replicas) expect(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.expected = n // mutant: away-replicas-awaited
}

// saw records the output of INFO replication. Without KnownReplicas, a disconnected replica still
// counts, because it may return as the master.
func (r *replicas) saw(info string) {
	n := connected(info)
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.known == nil {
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
func (r *replicas) needed() int {
	if r.want != AllReplicas {
		return r.want
	}
	r.mu.Lock()
	defer r.mu.Unlock()

	return max(r.most, r.expected)
}

// TooFewReplicasError reports a write that too few replicas acknowledged. The master has applied
// it, but a failover may lose it.
type TooFewReplicasError struct {
	Have int
	Need int // 0 if AllReplicas is set and the server has no replicas

	sentinel bool // the count may include removed replicas
}

func (e *TooFewReplicasError) Error() string {
	if e.Need == 0 {
		return "acknowledgment by all replicas is required, but the server has no replicas"
	}
	text := fmt.Sprintf("only %d of %d required replicas acknowledged the write", e.Have, e.Need)
	if e.sentinel {
		text += "; if one was removed permanently, run SENTINEL RESET on each sentinel"
	}
	return text
}
