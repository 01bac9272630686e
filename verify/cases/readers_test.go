//go:build unix

package cases

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/verify/client"
)

// forEachSharedStore runs a test of readers or semaphores on Redis, files and memory. The Redis
// server's clock can be set.
func forEachSharedStore(t *testing.T, run func(t *testing.T, p backend)) {
	t.Parallel()
	t.Run("redisstore", func(t *testing.T) { t.Parallel(); run(t, onTimedRedis(t)) })
	t.Run("filestore", func(t *testing.T) { t.Parallel(); run(t, backend{dir: t.TempDir()}) })
	t.Run("memstore", func(t *testing.T) { t.Parallel(); inMemory(t, run) })
}

var reader = redlatch.Options{Shared: true, TTL: long}

// A reader that requests the write lock would deadlock with itself, and two such readers with each
// other.
func TestRW01UpgradeAndRW02ConcurrentUpgradesAreRejected(t *testing.T) {
	forEachSharedStore(t, func(t *testing.T, p backend) {
		a, b := p.process(t, "a"), p.process(t, "b")
		readers := map[*redlatch.Locker]*redlatch.Held{a: mustLock(t, a, "rw01", reader), b: mustLock(t, b, "rw01", reader)}
		for _, o := range []redlatch.Options{{}, {MaxWait: time.Hour}, {Reentrant: true}} {
			want := redlatch.ErrHeld
			if o.Reentrant {
				want = redlatch.ErrConflict // a shared hold cannot be reentered exclusively
			}
			var asking sync.WaitGroup
			for l, held := range readers {
				asking.Go(func() { // must return without a deadline
					_, err := l.Lock(held.Context(), "rw01", o)
					mustBe(t, err, want)
				})
			}
			asking.Wait()
		}
		queued(t, a, "rw01", 0)
		for _, held := range readers {
			mustUnlock(t, held)
		}
		mustUnlock(t, mustLock(t, a, "rw01", redlatch.Options{}))
	})
}

func TestRW04WaitingReadersAreGrantedTogether(t *testing.T) {
	forEachSharedStore(t, func(t *testing.T, p backend) {
		const readers = 10
		writer := p.process(t, "writer")
		held := mustLock(t, writer, "rw04", redlatch.Options{TTL: long})
		var reading, done sync.WaitGroup
		reading.Add(readers)
		for i := range readers {
			l := p.process(t, fmt.Sprint("reader", i))
			done.Go(func() {
				held, err := l.Lock(t.Context(), "rw04", reader)
				reading.Done()
				if err != nil {
					t.Error(err)
					return
				}
				reading.Wait() // deadlocks unless all readers hold the lock together
				mustUnlock(t, held)
			})
		}
		queued(t, writer, "rw04", readers)
		mustUnlock(t, held)
		done.Wait()
	})
}

// The lease is long, so a lost wake-up causes a timeout.
func TestRW05ConcurrentClaimsAreBothGranted(t *testing.T) {
	forEachSharedStore(t, func(t *testing.T, p backend) {
		processes := []*redlatch.Locker{p.process(t, "a"), p.process(t, "b")}
		ctx, cancel := context.WithTimeout(t.Context(), long/2)
		defer cancel()
		for round := range 10 * rounds {
			o := []redlatch.Options{{TTL: long}, {TTL: long, Shared: round%2 == 1}}
			var both sync.WaitGroup
			for i, l := range processes {
				both.Go(func() {
					held, err := l.Lock(ctx, "rw05", o[i])
					if err != nil {
						t.Errorf("round %d, %d: %v", round, i, err)
						return
					}
					mustUnlock(t, held)
				})
			}
			if both.Wait(); t.Failed() {
				return
			}
		}
	})
}

// Readers arrive continuously. A writer waits only for those that arrived before it.
func TestAWriterDoesNotStarve(t *testing.T) {
	forEachSharedStore(t, func(t *testing.T, p backend) {
		processes := []*redlatch.Locker{p.process(t, "a"), p.process(t, "b")}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var stream sync.WaitGroup
		var last atomic.Uint64 // highest fence of a reader; fences follow queue order
		next := make(chan struct{})
		for i := range 6 {
			stream.Go(func() {
				for ctx.Err() == nil {
					held, err := processes[i%2].Lock(t.Context(), "w", reader)
					if err != nil {
						t.Error(err)
						return
					}
					for n := last.Load(); n < held.Fence() && !last.CompareAndSwap(n, held.Fence()); n = last.Load() {
					}
					select { // Readers release in pairs, so the lock stays held unless a writer blocks new ones.
					case next <- struct{}{}:
					case <-next:
					case <-time.After(20 * time.Millisecond):
					}
					mustUnlock(t, held)
				}
			})
		}
		writer := p.process(t, "writer")
		for range 5 * rounds {
			held := mustLock(t, writer, "w", redlatch.Options{TTL: long})
			if n := last.Load(); n > held.Fence() {
				t.Errorf("a reader with fence %d overtook the writer with %d", n, held.Fence())
			}
			mustUnlock(t, held)
		}
		stop()
		stream.Wait()
	})
}

// Readers and writers each lock five of ten names in random order, and some time out. There must be
// no deadlock, overlap or leftover claim.
func TestRW07LockAllNeverDeadlocks(t *testing.T) {
	forEachSharedStore(t, func(t *testing.T, p backend) {
		const workers, turns, writing = 12, 4 * rounds, 1 << 20
		processes := []*redlatch.Locker{p.process(t, "a"), p.process(t, "b"), p.process(t, "c")}
		var names [10]string
		var inside [10]atomic.Int64
		for i := range names {
			names[i] = fmt.Sprint("rw07/", i)
		}
		seed := rand.Uint64()
		ctx, cancel := context.WithTimeout(t.Context(), 4*rounds*testTimeout) // each of five locks may have eleven claims ahead
		defer cancel()
		var got atomic.Int64
		var work sync.WaitGroup
		for w := range workers {
			r := rand.New(rand.NewPCG(seed, uint64(w)))
			work.Go(func() {
				for range turns {
					some := r.Perm(len(names))[:5]
					var want []string
					for _, i := range some {
						want = append(want, names[i])
					}
					o := redlatch.Options{TTL: long, Shared: r.IntN(2) == 0}
					if r.IntN(3) == 0 {
						o.MaxWait = time.Duration(1+r.IntN(20)) * time.Millisecond
					}
					all, err := processes[w%len(processes)].LockAll(ctx, want, o)
					if err != nil {
						// On a busy machine, the store may not respond within so short a MaxWait.
						if !client.Outslept(err) && (o.MaxWait == 0 || !errors.Is(err, redlatch.ErrHeld) && !errors.Is(err, redlatch.ErrUnavailable)) {
							t.Errorf("seed %d, MaxWait %v: %v", seed, o.MaxWait, err)
							return
						}
						continue
					}
					weight := int64(1)
					if !o.Shared {
						weight = writing
					}
					for _, i := range some {
						if n := inside[i].Add(weight); n > writing || !o.Shared && n != writing {
							t.Errorf("seed %d: %s has %d writers and %d readers", seed, names[i], n/writing, n%writing)
						}
					}
					for _, i := range some {
						inside[i].Add(-weight)
					}
					got.Add(1)
					mustUnlock(t, all)
				}
			})
		}
		work.Wait()
		if got.Load() == 0 {
			t.Errorf("seed %d: none of %d LockAll calls succeeded", seed, workers*turns)
		}
		if t.Failed() {
			return
		}
		for _, name := range names {
			free(t, processes[0], name)
		}
	})
}

// A process that is killed during LockAll blocks the locks it has acquired for at most one lease.
func TestAKilledProcessLeavesNoPartOfItsLocks(t *testing.T) {
	forEachSharedStore(t, func(t *testing.T, p backend) {
		if p.memory != nil {
			return // one process
		}
		names := strings.Fields("all/a all/b all/c all/d")
		blocker, l := p.process(t, "blocker"), p.process(t, "l")
		for i, last := range names[1:] {
			held := mustLock(t, blocker, last, redlatch.Options{TTL: long})
			w := p.childTask("all", strings.Join(names, " "), renewedTTL)
			c := start(t, w)
			queued(t, l, last, 1) // the child holds the preceding names and waits for this one
			for _, name := range names[:slices.Index(names, last)] {
				if _, err := l.TryLock(t.Context(), name, redlatch.Options{}); !errors.Is(err, redlatch.ErrHeld) {
					t.Errorf("%s, while the other one waits for %s: %v", name, last, err)
				}
			}
			c.signal(syscall.SIGKILL)
			mustUnlock(t, held)
			if p.server != nil { // filestore frees a dead process's locks immediately
				p.server.ClockAhead(time.Duration(i+1) * 2 * renewedTTL)
			}
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			all, err := l.LockAll(ctx, names, redlatch.Options{})
			cancel()
			if err != nil {
				t.Fatalf("after it was killed waiting for %s: %v", last, err)
			}
			mustUnlock(t, all)
			for _, name := range names {
				free(t, l, name)
			}
		}
	})
}

// A reader whose claim is removed gets ErrLost and can acquire the lock again.
func TestRW08RemovedReaderDetectsLoss(t *testing.T) {
	forEachSharedStore(t, func(t *testing.T, p backend) {
		a, b := p.process(t, "a"), p.process(t, "b")
		first, other := mustLock(t, a, "rw08", reader), mustLock(t, b, "rw08", reader)
		if _, err := b.Break(t.Context(), "rw08", redlatch.BreakOptions{Fence: first.Fence(), Now: true}); err != nil {
			t.Fatal(err)
		}
		mustBe(t, client.Renew(t.Context(), first, 0), redlatch.ErrLost)
		mustBe(t, first.Unlock(), redlatch.ErrLost)
		if !other.Valid() || client.Renew(t.Context(), other, 0) != nil {
			t.Error("the other reader has lost it too")
		}
		mustUnlock(t, mustLock(t, a, "rw08", reader))
		mustUnlock(t, other)
		free(t, a, "rw08")
	})
}
