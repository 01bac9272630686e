//go:build unix

package torture

import (
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/verify/history"
)

// Batching lists the topologies on which Config.Bursts must produce batches.
var Batching = []string{"redis", "sentinel", "cluster", "hardened-redis", "postgres", "mysql"}

// The Redis store batches concurrent requests only while most acquires find their name free. So a
// burst draws from many names, but all workers share them, and some requests in a batch conflict.
const (
	burstNames      = 512
	burstGoroutines = 16
	burstRounds     = 4
)

func burstName(i int) string { return fmt.Sprint("burst/", i) }

var burstKey = regexp.MustCompile(`burst/\d+`)

// bursts runs groups of goroutines that acquire and release locks simultaneously, until ctx ends.
func (w *worker) bursts(ctx context.Context, random *rand.Rand) {
	for {
		var burst sync.WaitGroup
		for range burstGoroutines {
			random := rand.New(rand.NewPCG(random.Uint64(), 0))
			burst.Go(func() {
				for range burstRounds {
					w.holdBriefly(ctx, w.next(random, burstName(random.IntN(burstNames))))
				}
			})
		}
		burst.Wait()
		if !elapsed.Pause(ctx, time.Duration(random.Float64()*float64(w.Pace))) {
			return
		}
	}
}

// holdBriefly acquires a lock and releases it within a few milliseconds.
func (w *worker) holdBriefly(ctx context.Context, t *turn) {
	t.write(history.Record{Kind: history.Want, At: history.Now()})
	acquire := w.locks.Lock
	if t.random.IntN(2) == 0 {
		acquire = w.locks.TryLock
	}
	held, err := acquire(ctx, t.name, redlatch.Options{TTL: w.TTL, MaxWait: w.Pace})
	if err == nil {
		t.held = true
		t.stamp(held)
		elapsed.Pause(ctx, time.Duration(t.random.IntN(3))*10*time.Millisecond)
		t.stamp(held)
		t.lost(context.Cause(held.Context()))
		err = held.Unlock()
	}
	t.finish(ctx, err)
}

// batchRecorder is a go-redis hook that records every successful round trip that runs scripts on
// several burst names: one script call on a single server, or a pipeline on Redis Cluster. It does
// not rely on the store's own accounting.
type batchRecorder struct{ w *worker }

func (batchRecorder) DialHook(next redis.DialHook) redis.DialHook { return next }

func (b batchRecorder) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := next(ctx, cmd)
		if err == nil {
			b.record(cmd)
		}
		return err
	}
}

func (b batchRecorder) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		err := next(ctx, cmds)
		if err == nil {
			b.record(cmds...)
		}
		return err
	}
}

func (b batchRecorder) record(cmds ...redis.Cmder) { b.recordSize(batchSize(cmds)) }

func (b batchRecorder) recordSize(size int) {
	if size > 1 {
		b.w.log.Add(history.Record{Kind: history.Batch, Process: b.w.Process, At: history.Now(), Note: strconv.Itoa(size)})
	}
}

// batchSize returns the number of distinct burst names among the keys of the script calls in cmds.
func batchSize(cmds []redis.Cmder) int {
	names := make(map[string]bool)
	for _, cmd := range cmds {
		if cmd.Name() != "eval" && cmd.Name() != "evalsha" {
			continue
		}
		args := cmd.Args() // command, script, number of keys, keys, arguments
		keys, _ := strconv.Atoi(fmt.Sprint(args[2]))
		for _, name := range burstKey.FindAllString(fmt.Sprintf("%s", args[3:3+keys]), -1) {
			names[name] = true
		}
	}
	return len(names)
}

// instrument adds the place's hook, if it has one, to a client.
func (p Place) instrument(c *redis.Client) {
	if p.hook != nil {
		c.AddHook(p.hook)
	}
}
