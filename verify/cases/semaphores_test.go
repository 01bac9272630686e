//go:build unix

package cases

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/client"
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
		for i := range 60 * rounds {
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

func TestSEM04ExpiredPermitIsNotRenewed(t *testing.T) {
	forEachSharedStore(t, func(t *testing.T, p backend) {
		a, b := p.process(t, "a"), p.process(t, "b")
		stays := mustLock(t, a, "sem04", permit(2))
		late := mustLock(t, a, "sem04", redlatch.Options{Slots: 2, TTL: time.Second, NoRenew: true})
		o := permit(2)
		o.Confirm = true
		next := mustLock(t, b, "sem04", o) // granted when late expires
		mustBe(t, client.Renew(t.Context(), late, time.Minute), redlatch.ErrLost)
		_, err := b.Resume(t.Context(), "sem04", late.Token(), permit(2))
		mustBe(t, err, redlatch.ErrLost)
		for _, held := range []*redlatch.Held{stays, next} {
			if err := client.Renew(t.Context(), held, 0); err != nil {
				t.Errorf("renewal of another permit: %v", err)
			}
		}
		q, err := b.Inspect(t.Context(), "sem04")
		if err != nil || len(q.Claims) != 2 || q.Claims[0].Ticket != stays.Fence() || q.Claims[1].Ticket != next.Fence() {
			t.Errorf("it is held by %+v, %v", q.Claims, err)
		}
		mustBe(t, late.Unlock(), redlatch.ErrLost)
		mustUnlock(t, stays)
		mustUnlock(t, next)
	})
}

func TestSEM05OneConcurrentAttemptGetsLastPermit(t *testing.T) {
	forEachSharedStore(t, func(t *testing.T, p backend) {
		processes := []*redlatch.Locker{p.process(t, "a"), p.process(t, "b"), p.process(t, "c"), p.process(t, "d")}
		stays := mustLock(t, processes[0], "sem05", permit(2))
		for round := range 5 * rounds {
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

func TestSEM07AnotherSizeIsRejected(t *testing.T) {
	forEachSharedStore(t, func(t *testing.T, p backend) {
		a, b := p.process(t, "a"), p.process(t, "b")
		held := mustLock(t, a, "sem07", permit(1))
		for _, ask := range []func(context.Context, string, redlatch.Options) (*redlatch.Held, error){b.Lock, b.TryLock} {
			_, err := ask(t.Context(), "sem07", permit(5))
			if mustBe(t, err, redlatch.ErrConflict); err == nil || !strings.Contains(err.Error(), "semaphore of 5") || !strings.Contains(err.Error(), "semaphore of 1") {
				t.Errorf("the error does not report both sizes: %v", err)
			}
			_, err = ask(t.Context(), "sem07", redlatch.Options{})
			mustBe(t, err, redlatch.ErrConflict)
		}
		if err := b.Release(t.Context(), "sem07", forged()); err == nil {
			t.Error("Release with a forged token succeeded")
		}
		_, err := b.TryLock(t.Context(), "sem07", permit(1))
		mustBe(t, err, redlatch.ErrHeld)
		mustUnlock(t, held)
		mustUnlock(t, mustLock(t, b, "sem07", permit(5))) // an unused semaphore can change its size
	})
}

// Workers acquire, withdraw and release permits of different weights. The total held never exceeds
// the slots.
func TestWeightedPermitsNeverExceedTheSlots(t *testing.T) {
	forEachSharedStore(t, func(t *testing.T, p backend) {
		const slots, workers, turns = 5, 10, 6 * rounds
		processes := []*redlatch.Locker{p.process(t, "a"), p.process(t, "b"), p.process(t, "c")}
		lock := func(w int, o redlatch.Options) (*redlatch.Held, error) {
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout) // per call, so that total run time does not matter
			defer cancel()
			return processes[w%len(processes)].Lock(ctx, "permits", o)
		}
		var out atomic.Int64
		var work sync.WaitGroup
		for w := range workers {
			work.Go(func() {
				for i := range turns {
					o := permit(slots)
					o.Weight = 1 + (w+i)%slots
					if i%3 == 0 {
						o.MaxWait = time.Duration(1+w) * time.Millisecond
					}
					held, err := lock(w, o)
					if err != nil {
						if o.MaxWait == 0 || !errors.Is(err, redlatch.ErrHeld) && !errors.Is(err, redlatch.ErrUnavailable) {
							t.Errorf("worker %d, round %d: %v", w, i, err)
							return
						}
						continue
					}
					if n := out.Add(int64(o.Weight)); n > slots {
						t.Errorf("%d of %d permits are held", n, slots)
					}
					out.Add(-int64(o.Weight))
					mustUnlock(t, held)
				}
			})
		}
		work.Wait()
		all := permit(slots)
		all.Weight = slots
		mustUnlock(t, mustLock(t, processes[0], "permits", all))
	})
}

// Permit holders are killed. Each holder must find a free seat: a file lock, which the kernel
// releases when a process dies.
func TestKilledProcessesNeverExceedTheSlots(t *testing.T) {
	forEachSharedStore(t, func(t *testing.T, p backend) {
		if p.memory != nil {
			return // one process
		}
		const slots, kills = 3, 2 * rounds
		seats := t.TempDir()
		w := p.childTask("sit", "seats", renewedTTL) // long enough that a stalled process does not lose its permit while seated
		w.Slots, w.Seats = slots, seats
		var children []*child
		for range slots + 1 {
			children = append(children, start(t, w))
		}
		for i := range kills {
			c := children[i]
			c.expect("sat") // the child is somewhere in its loop
			c.signal(syscall.SIGKILL)
			children = append(children, start(t, w))
		}
		for _, c := range children[kills:] {
			c.expect("sat")
			c.signal(syscall.SIGKILL)
		}
		for _, c := range children {
			for line := range c.lines {
				if line != "sat" {
					t.Error(line)
				}
			}
		}
		l := p.process(t, "l")
		for range slots {
			defer mustUnlock(t, mustLock(t, l, "seats", permit(slots)))
		}
	})
}

// sit repeatedly acquires a permit and locks one of the seat files.
func sit(locks *redlatch.Locker, p childTask) error {
	var seats []*os.File
	for i := range p.Slots {
		f, err := os.OpenFile(filepath.Join(p.Seats, fmt.Sprint(i)), os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			return err
		}
		seats = append(seats, f)
	}
	for {
		held, err := locks.Lock(context.Background(), p.Name, redlatch.Options{Slots: p.Slots, TTL: p.TTL, Confirm: true})
		if err != nil {
			return err
		}
		sits := -1
		for i, f := range seats {
			if syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil {
				sits = i
				break
			}
		}
		if sits < 0 {
			return fmt.Errorf("a permit without a seat: there are more than %d", p.Slots)
		}
		fmt.Println("sat")
		if err := syscall.Flock(int(seats[sits].Fd()), syscall.LOCK_UN); err != nil {
			return err
		}
		if err := held.Unlock(); err != nil {
			return err
		}
	}
}
