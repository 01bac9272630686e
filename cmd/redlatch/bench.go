package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/internal/storeurl"
)

func (a *app) benchCommand() *cobra.Command {
	lasts, doubts := 8*time.Second, []string(nil)
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "measure lock performance on the store",
		Example: `redlatch bench
redlatch bench --for 1m --json`,
		Long: `Measure acquire and release latency, concurrent throughput, and the handoff time between
holders. On Redis, also measure a plain SET and DEL, the minimum cost of a lock. The
results include network time, so run the benchmark where your jobs run.

The benchmark puts load on the server. It uses random names under bench/ and removes
them afterward, even if it is interrupted.`,
		Annotations: map[string]string{exitCodes: `  0  success
 64  invalid flag or store URL
 69  the store is unavailable
 70  internal error
 77  the store denied access
 78  the configuration is invalid
128+n  interrupted by signal n`},
		Args: noArgs,
		RunE: func(*cobra.Command, []string) error {
			for _, doubt := range doubts {
				a.warn("%s", doubt)
			}
			return a.bench(lasts)
		},
	}
	cmd.Flags().Var(durationValue{&lasts, &doubts}, "for", "measure for `DUR` (default 8s)")
	group(cmd.Flags(), "Period", "for")
	return cmd
}

const (
	benchTogether = 32 // goroutines with a lock of their own each
	benchSharing  = 4  // clients that want one lock
	benchTurn     = 250 * time.Millisecond
	benchPatience = time.Minute // for a server that answers, but slowly
)

func (a *app) bench(lasts time.Duration) error {
	ctx, stop := untilSignal("measuring")
	defer stop()
	a.gapless = true
	store, err := a.open()
	if err != nil {
		return err
	}
	defer store.close()
	b := bench{app: a, store: store, each: min(lasts/4, benchTurn), name: "bench/" + rand.Text()}
	defer b.close()
	if err := b.connect(); err != nil {
		return err
	}
	a.info("measuring %s for %s", store.name, duration.Format(lasts))
	found, err := b.measure(ctx, lasts)
	left := b.clean()
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		return a.named(err, store.name)
	case left != nil:
		a.warn("cleanup failed, so the benchmark's keys remain for up to an hour: %s", explain(left).msg)
	}
	found.Schema, found.Store, found.ObservedAt = "redlatch.bench/v1", store.name, stamp{time.Now()}
	if a.json {
		a.document(a.out, found)
		return nil
	}
	fmt.Fprint(a.out, found.page())
	return nil
}

// bench is one measurement.
type bench struct {
	*app

	store   *opened
	each    time.Duration // turn of its parts
	name    string        // what the names of its locks begin with
	servers []*redisConn
	others  []*opened
	lockers []*redlatch.Locker // the first is that of store
}

// connect makes the clients. That dials nothing yet.
func (b *bench) connect() error {
	u, err := storeurl.Parse(b.store.raw)
	if err != nil {
		return usage("invalid store URL: %v", err)
	}
	var urls []storeurl.URL // of Redis servers, which bare commands are measured on
	switch {
	case u.Kind == storeurl.Redlock:
		urls = u.Servers()
	case u.IsRedis():
		urls = []storeurl.URL{u}
	}
	for _, one := range urls {
		c, err := b.app.connectRedis(one)
		if err != nil {
			return err
		}
		b.servers = append(b.servers, c)
	}
	for i := range benchSharing {
		store := b.store
		if i > 0 {
			if store, err = b.openRaw(b.store.raw, strings.TrimSuffix(b.store.namespace, "/")); err != nil {
				return err
			}
			b.others = append(b.others, store)
		}
		locks, err := store.locker(redlatch.Config{Owner: redlatch.Owner{Name: "redlatch bench"}})
		if err != nil {
			return err
		}
		b.lockers = append(b.lockers, locks)
	}
	return nil
}

func (b *bench) close() {
	for _, o := range b.others {
		o.close()
	}
	for _, c := range b.servers {
		c.close()
	}
}

// clean removes what the store keeps of names that were locked, for fences to go on growing. No other process uses these names.
func (b *bench) clean() error {
	ctx, cancel := context.WithTimeout(context.Background(), benchPatience)
	defer cancel()
	errs := []error{atOnce(len(b.lockers), func(i int) error { return b.lockers[i].Close(ctx) })}
	for _, c := range b.servers {
		for i := range benchTogether {
			var keys []string
			for _, k := range c.store.Keys(b.store.full(b.own(i))) {
				keys = append(keys, k.Key)
			}
			errs = append(errs, c.Del(ctx, keys...).Err())
		}
	}
	return errors.Join(errs...)
}

func (b *bench) own(i int) string { return fmt.Sprintf("%s/%d", b.name, i) }

// benchJSON is how quick a store is, redlatch.bench/v1.
type benchJSON struct {
	Schema             string    `json:"schema"`
	Bare               *tookJSON `json:"bare"` // SET and DEL; null: the store is not one Redis server
	Lock               tookJSON  `json:"lock"` // and release
	LocksPerSecond     int       `json:"locks_per_second"`
	Handover           tookJSON  `json:"handover"` // from the release to the next holder
	HandoversPerSecond int       `json:"handovers_per_second"`
	Store              string    `json:"store"`
	ObservedAt         stamp     `json:"observed_at"`
}

type tookJSON struct {
	Median int64 `json:"median_us"`
	P99    int64 `json:"p99_us"`
}

// measure does all parts in turns, so that what else the server does meets all of them.
func (b *bench) measure(ctx context.Context, lasts time.Duration) (found benchJSON, err error) {
	var bare, alone, idle []time.Duration
	var locks int
	var together, sharing time.Duration
	for end := time.Now().Add(lasts); len(alone) == 0 || time.Now().Before(end) && ctx.Err() == nil; {
		if len(b.servers) == 1 {
			took, err := b.repeat(ctx, b.bare)
			if err != nil {
				return found, err
			}
			bare = append(bare, took...)
		}
		took, err := b.repeat(ctx, func() error { return b.lock(b.lockers[0], b.own(0), func() {}) })
		if err != nil {
			return found, err
		}
		alone = append(alone, took...)
		began := time.Now()
		n, err := b.together(ctx)
		if err != nil {
			return found, err
		}
		locks += n
		together += time.Since(began)
		began = time.Now()
		if took, err = b.handOver(ctx); err != nil {
			return found, err
		}
		idle = append(idle, took...)
		sharing += time.Since(began)
	}
	if len(bare) > 0 {
		found.Bare = new(summary(bare))
	}
	found.Lock, found.LocksPerSecond = summary(alone), perSecond(locks, together)
	found.Handover, found.HandoversPerSecond = summary(idle), perSecond(len(idle), sharing)
	return found, nil
}

// bare is the least that a lock costs on a Redis server. It uses the key of a lock: a user may have no right to others.
func (b *bench) bare() error {
	ctx := context.Background() // the client has its own time limits
	key := b.servers[0].store.Keys(b.store.full(b.own(0)))[0].Key
	if err := b.servers[0].SetArgs(ctx, key, "bench", redis.SetArgs{Mode: "NX", TTL: redlatch.DefaultTTL}).Err(); err != nil {
		return troubled(err)
	}
	if err := b.servers[0].Del(ctx, key).Err(); err != nil {
		return troubled(err)
	}
	return nil
}

// lock does not end when it is interrupted: a claim that is withdrawn leaves a trace on the server.
func (b *bench) lock(locks *redlatch.Locker, name string, held func()) error {
	h, err := locks.Lock(context.Background(), name, redlatch.Options{MaxWait: benchPatience})
	if err != nil {
		return err
	}
	held()
	return h.Unlock()
}

// together counts the locks that one process gets.
func (b *bench) together(ctx context.Context) (int, error) {
	var all atomic.Int64
	err := atOnce(benchTogether, func(i int) error {
		took, err := b.repeat(ctx, func() error { return b.lock(b.lockers[0], b.own(i), func() {}) })
		all.Add(int64(len(took)))
		return err
	})
	return int(all.Load()), err
}

// handOver has several clients want one lock, and returns how long it takes from a release until another one has it.
func (b *bench) handOver(ctx context.Context) (idle []time.Duration, err error) {
	var mu sync.Mutex // The race detector does not see that the lock excludes.
	last, released := -1, time.Time{}
	err = atOnce(len(b.lockers), func(i int) error {
		_, err := b.repeat(ctx, func() error {
			return b.lock(b.lockers[i], b.own(0), func() {
				got := time.Now()

				mu.Lock()
				defer mu.Unlock()

				if last >= 0 && last != i {
					idle = append(idle, got.Sub(released))
				}
				last, released = i, time.Now()
			})
		})
		return err
	})
	return idle, err
}

func atOnce(n int, f func(i int) error) error {
	errs := make([]error, n)
	var work sync.WaitGroup
	for i := range n {
		work.Go(func() { errs[i] = f(i) })
	}
	work.Wait()
	for _, err := range errs {
		if err != nil {
			return err // the others mostly say the same
		}
	}
	return nil
}

// repeat calls f once at least, and until its time is over or ctx ends.
func (b *bench) repeat(ctx context.Context, f func() error) (took []time.Duration, err error) {
	for end := time.Now().Add(b.each); len(took) == 0 || time.Now().Before(end) && ctx.Err() == nil; {
		began := time.Now()
		if err := f(); err != nil {
			return took, err
		}
		took = append(took, time.Since(began))
	}
	return took, nil
}

func summary(took []time.Duration) tookJSON {
	if len(took) == 0 {
		return tookJSON{}
	}
	slices.Sort(took)
	return tookJSON{took[len(took)/2].Microseconds(), took[len(took)*99/100].Microseconds()}
}

func perSecond(n int, d time.Duration) int {
	return int(float64(n) / d.Seconds())
}

// page is what was found for people: the times, and what they mean.
func (f *benchJSON) page() string {
	var b strings.Builder
	row := func(what string, t tookJSON) {
		fmt.Fprintf(&b, "%-27s  %7s  %11s\n", what, microseconds(t.Median), microseconds(t.P99))
	}
	fmt.Fprintf(&b, "%-27s  %7s  %11s\n", "", "median", "p99")
	if f.Bare != nil {
		row("SET and DEL", *f.Bare)
	}
	row("lock and release", f.Lock)
	row("handoff between holders", f.Handover)
	b.WriteString("\n")
	if f.Bare != nil && f.Bare.Median > 0 {
		fmt.Fprintf(&b, "A lock takes %.1f times as long as the plain commands.\n", float64(f.Lock.Median)/float64(f.Bare.Median))
	}
	fmt.Fprintf(&b, "One process acquires %d uncontended locks per second, %d at a time.\n", f.LocksPerSecond, benchTogether)
	fmt.Fprintf(&b, "A contended lock is handed off at most %d times per second.\n", f.HandoversPerSecond)
	return b.String()
}

// microseconds writes a time with two digits or three.
func microseconds(n int64) string {
	d := time.Duration(n) * time.Microsecond
	switch {
	case d >= 10*time.Millisecond:
		d = d.Round(time.Millisecond)
	case d >= time.Millisecond:
		d = d.Round(100 * time.Microsecond)
	}
	return d.String()
}
