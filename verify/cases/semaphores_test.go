//go:build unix

package cases

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// permit returns the options for one permit of a semaphore.
func permit(slots int) redlatch.Options { return redlatch.Options{Slots: slots, TTL: long} }

func TestSEM01PermitsOfDeadProcessesAreFreed(t *testing.T) {
	forEachSharedStore(t, func(t *testing.T, p backend) {
		a := p.process(t, "a")
		stays := mustLock(t, a, "sem01", permit(3))
		var kill []func()
		for range 2 {
			if p.memory != nil { // memstore has no other processes, so abandon a hold instead
				held := mustLock(t, p.process(t, "child"), "sem01", redlatch.Options{Slots: 3, TTL: time.Second})
				kill = append(kill, held.Abandon)
				continue
			}
			w := p.childTask("hold", "sem01", renewedTTL)
			w.Slots = 3
			c := start(t, w)
			c.expect("held")
			kill = append(kill, func() { c.signal(syscall.SIGKILL) })
		}
		_, err := a.TryLock(t.Context(), "sem01", permit(3))
		mustBe(t, err, redlatch.ErrHeld)
		for _, f := range kill {
			f()
		}
		if p.server != nil { // filestore frees a dead process's locks immediately
			p.server.ClockAhead(2 * renewedTTL)
		}
		next := []*redlatch.Held{mustLock(t, a, "sem01", permit(3)), mustLock(t, a, "sem01", permit(3))}
		_, err = a.TryLock(t.Context(), "sem01", permit(3))
		mustBe(t, err, redlatch.ErrHeld)
		for _, held := range append(next, stays) {
			mustUnlock(t, held)
		}
		free(t, a, "sem01")
	})
}

// leftovers counts the keys, names and files that remain of expired semaphores.
func (p backend) leftovers(t *testing.T) int {
	t.Helper()
	if p.server != nil { // started by onTimedRedis
		p.server.ClockAhead(3 * time.Hour)
		return len(p.do(t, "KEYS", "*sem02*").([]any))
	}
	if p.dir != "" {
		// A new Store cleans up in the background, unless this file was modified within the last
		// minute.
		ago := time.Now().Add(-time.Hour)
		if err := os.Chtimes(filepath.Join(p.dir, "swept"), ago, ago); err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
	}
	n := 0
	for _, err := range p.process(t, "looks").Names(t.Context(), "sem02") {
		if err != nil {
			t.Error(err)
		}
		n++
	}
	if p.dir != "" {
		files, err := os.ReadDir(filepath.Join(p.dir, "names"))
		if err != nil {
			t.Fatal(err)
		}
		n += len(files)
	}
	return n
}

// The report used 100,000 semaphores. A few suffice to show a leak.
func TestSEM02SemaphoresLeaveNothingBehind(t *testing.T) {
	forEachSharedStore(t, func(t *testing.T, p backend) {
		l := p.process(t, "a")
		for i := range 60 {
			held := mustLock(t, l, fmt.Sprint("sem02/", i), redlatch.Options{Slots: 1 + i%7, TTL: time.Second, NoRenew: true})
			if i%2 == 0 {
				held.Abandon() // left to expire
			} else if err := held.Unlock(); err != nil && !errors.Is(err, redlatch.ErrLost) {
				t.Error(err)
			}
		}
		servertest.Eventually(t, testTimeout, "nothing to be left", func() bool { return p.leftovers(t) == 0 })
	})
}

func TestSEM05OneConcurrentAttemptGetsLastPermit(t *testing.T) {
	forEachSharedStore(t, func(t *testing.T, p backend) {
		processes := []*redlatch.Locker{p.process(t, "a"), p.process(t, "b"), p.process(t, "c"), p.process(t, "d")}
		stays := mustLock(t, processes[0], "sem05", permit(2))
		for round := range 5 {
			got := make(chan *redlatch.Held, 3*len(processes))
			var tries sync.WaitGroup
			for i := range cap(got) {
				tries.Go(func() {
					held, err := processes[i%len(processes)].TryLock(t.Context(), "sem05", permit(2))
					if err != nil {
						mustBe(t, err, redlatch.ErrHeld)
						return
					}
					got <- held
				})
			}
			tries.Wait()
			if len(got) != 1 {
				t.Fatalf("round %d: %d of %d got the one permit", round, len(got), cap(got))
			}
			mustUnlock(t, <-got)
		}
		mustUnlock(t, stays)
		free(t, processes[0], "sem05")
	})
}
