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

// AllReplicas, as [Options].Replicas, is every replica that the server has.
const AllReplicas = -1

// replicas are what a strict Store waits for: what it is told about a lock counts only when
// the server's replicas have it too.
//
// The wait is a WAIT behind the move, in the same pipeline, so on the same connection: it is
// about what that connection has written. It stands outside of scripts and MULTI, where it
// waits for nothing, and the script's own answer is looked at first. Since Redis 7.2 WAIT
// says yes to a connection that has written nothing; so a move that says "yours" always
// writes (raise in scripts/answer.lua).
//
// Waiting for one of two replicas is not enough, for the other one may be chosen. Measured,
// and others have been bitten: the master and the one that had the lock die, and two hold it.
type replicas struct {
	want  int                                // AllReplicas, or how many
	known func(context.Context) (int, error) // how many there should be; nil: nobody knows

	readTimeout time.Duration // of the client; a borrowed connection does not expose it

	mu       sync.Mutex
	most     int // ever seen connected; where others know: connected when it was last seen
	expected int // as known says
	counted  time.Time
}

const (
	countEvery = 10 * time.Second // replicas that Sentinel knows: rarely one more
	patience   = time.Second      // with replicas, in one call
)

// newReplicas returns nil for a Store that waits for none.
func newReplicas(o Options) (*replicas, error) {
	switch {
	case o.Replicas < AllReplicas:
		return nil, fmt.Errorf("%d replicas to wait for; give a number, or AllReplicas", o.Replicas)
	case o.Replicas != AllReplicas && o.KnownReplicas != nil:
		return nil, fmt.Errorf("KnownReplicas is for Replicas: AllReplicas, and %d are waited for; leave one of the two out", o.Replicas)
	case o.Replicas == 0:
		return nil, nil
	}
	return &replicas{want: o.Replicas, known: o.KnownReplicas}, nil
}

// SentinelReplicas counts the replicas of a service for [Options].KnownReplicas: those that
// a sentinel knows of, also the ones that are down. It asks all and believes the highest. When
// one has answered, the others have another second: one that hangs must not cost the lock.
//
// Sentinels never forget a replica by themselves. After one was taken away for good, tell each of them:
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
					if about["port"] != "0" { // that one copies the data, and cannot take over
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
				late = time.After(patience)
			}
		}
		if most == 0 {
			return 0, errors.Join(errs...)
		}
		return most, nil
	}
}

// behind is the wait that stands behind a move, in its pipeline. nil: there is none.
type behind struct {
	r    *replicas
	need int

	waited *redis.IntCmd
	info   *redis.StringCmd
}

// wait returns what is to stand behind the next move.
func (r *replicas) wait(ctx context.Context, client conn) (*behind, error) {
	if r == nil {
		return nil, nil
	}
	if err := r.count(ctx, client); err != nil {
		return nil, err
	}
	return &behind{r: r, need: r.needed()}, nil
}

func (b *behind) add(ctx context.Context, pipe redis.Pipeliner, client conn) {
	if b == nil {
		return
	}
	b.waited = redis.NewIntCmd(ctx, "wait", b.need, b.r.waitTimeout(ctx, client).Milliseconds())
	_ = pipe.Process(ctx, b.waited) // whatever goes wrong is the command's error
	if b.r.want == AllReplicas {
		b.info = pipe.Info(ctx, "replication")
	}
}

// confirmed is nil if enough replicas have what was written. How many there are is asked
// once more: one may have come since.
func (b *behind) confirmed() error {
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
	d, read := patience, r.readTimeout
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

// count brings up to date how many there are, where all are waited for. Only the first call
// waits for the sentinels: one that hangs must cost no renewal.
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
			go r.countAgain(context.WithoutCancel(ctx)) // mutant: hanging-sentinel
		}
		return nil
	}
	if r.known != nil {
		n, err := r.known(ctx)
		if err != nil {
			return fmt.Errorf("how many replicas there are cannot be found out: %w", err)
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

// countAgain runs in the background: no caller waits for it.
func (r *replicas) countAgain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, countEvery)
	defer cancel()
	if n, err := r.known(ctx); err == nil {
		r.expect(n)
	}
}

// expect takes over how many there should be, also where that are fewer than before: one was taken away for good.
func (r *replicas) expect(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.expected = n // mutant: away-replicas-awaited
}

// saw takes in INFO replication. A replica that is not connected now may come back as the master: it counts for as long as nothing else
// says how many there are.
func (r *replicas) saw(info string) {
	n := connected(info)
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.known == nil {
		n = max(n, r.most)
	}
	r.most = n
}

// connected counts the replicas in INFO replication that can take over. A backup (redis-cli --rdb) stands there too, with port=0.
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

// needed is how many have to have a write. 0 is no number to wait for: WAIT 0 is always true.
func (r *replicas) needed() int {
	if r.want != AllReplicas {
		return r.want
	}
	r.mu.Lock()
	defer r.mu.Unlock()

	return max(r.most, r.expected)
}

// TooFewReplicasError is a yes of the server that does not count, because not enough
// replicas have it. It has happened on the server, and may be lost with it.
type TooFewReplicasError struct {
	Have int
	Need int // 0: all are waited for, and there is none

	sentinel bool // who knows how many there are never forgets one
}

func (e *TooFewReplicasError) Error() string {
	if e.Need == 0 {
		return "the server has no replica, and all of them are waited for"
	}
	text := fmt.Sprintf("only %d of the %d replicas that are waited for have it", e.Have, e.Need)
	if e.sentinel {
		text += "; if one was taken away for good, say SENTINEL RESET to each sentinel"
	}
	return text
}
