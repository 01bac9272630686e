//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd || windows

package filestore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// The child is the same program, uses the same directory, closes and exits.
func TestChildStoreDoesNotReleaseParentLock(t *testing.T) {
	dir := t.TempDir()
	s, holder := newStore(t, dir), newStore(t, dir)
	mine := claim(time.Hour)
	join(t, holder, "n", mine)
	p := start(t, "hold", dir, "other", "1h")
	p.expect(t, "held")
	fmt.Fprintln(p.in, "leave")
	p.expect(t, "left")
	must(t, p.Wait())
	c := claim(time.Hour)
	c.NoWait = true
	if st := join(t, s, "n", c); st.State != lease.Busy {
		t.Errorf("Join while the holder is alive = %v, want busy", st.State)
	}
}

func TestOneProcessTakesOverAStaleLock(t *testing.T) {
	const rounds, takers = 8, 16
	dir := t.TempDir()
	stores := make([]*Store, takers)
	for i := range stores {
		stores[i] = newStore(t, dir)
	}
	for round := range rounds {
		stale := newStore(t, dir)
		join(t, stale, "n", claim(time.Hour))
		crash(stale)
		var all sync.WaitGroup
		winners := make(chan string, takers)
		for _, s := range stores {
			all.Go(func() {
				c := claim(time.Hour)
				c.NoWait = true
				st, err := s.Join(testContext(t), "n", c)
				if err != nil {
					t.Error(err)
				}
				if st.State == lease.Held {
					winners <- c.ID
				}
			})
		}
		all.Wait()
		close(winners)
		if len(winners) != 1 {
			t.Fatalf("round %d: %d winners", round, len(winners))
		}
		leave(t, stores[0], "n", <-winners, lease.Seal{})
	}
}

// A process stalls between detecting a stale lock and acquiring it.
func TestStallAfterFindingAStaleLockKeepsExclusion(t *testing.T) {
	dir := t.TempDir()
	stale, slow, quick := newStore(t, dir), newStore(t, dir), newStore(t, dir)
	join(t, stale, "n", claim(time.Hour))
	crash(stale)
	stopped, resume := make(chan struct{}), make(chan struct{})
	mine := claim(time.Hour)
	done := make(chan error, 1)
	go func() {
		done <- slow.update(context.Background(), "n", func(r *record, now time.Time, dead func(string) bool) error {
			if len(r.Queue.Claims) != 0 {
				return errors.New("the stale claim was not removed")
			}
			close(stopped)
			<-resume
			st, err := r.Queue.Join(mine, now)
			slow.bind(r, mine.ID, st, dead)
			return err
		})
	}()
	<-stopped
	c := claim(time.Hour)
	c.NoWait = true
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	var fault *driver.Fault
	if st, err := quick.Join(ctx, "n", c); !errors.As(err, &fault) || fault.Kind != driver.Unavailable {
		t.Errorf("while it is stopped: %+v, %v", st, err)
	}
	close(resume)
	must(t, <-done)
	if st := join(t, quick, "n", c); st.State != lease.Busy || st.Holder.ID != mine.ID {
		t.Errorf("afterwards: %+v", st)
	}
}

// The PID in the liveness file is informational.
func TestProcessIDsAreIgnored(t *testing.T) {
	dir := t.TempDir()
	s, holder := newStore(t, dir), newStore(t, dir)
	c := claim(time.Hour)
	c.NoWait = true
	join(t, holder, "n", claim(time.Hour))
	quiet(s, holder)
	file := filepath.Join(dir, aliveDir, holder.self.id)
	for _, text := range []string{"pid 999999999\n", "pid 1\n", "", fmt.Sprintf("pid %d\n", os.Getpid())} {
		must(t, os.WriteFile(file, []byte(text), 0o600)) // the same file, still locked
		if st := join(t, s, "n", c); st.State != lease.Busy {
			t.Errorf("live holder with file content %q: %v", text, st.State)
		}
	}
	crash(holder) // its file has the PID of a live process
	if st := join(t, s, "n", c); st.State != lease.Held {
		t.Errorf("dead holder with a live PID: %v", st.State)
	}
}

func TestWaitEndsWithItsContext(t *testing.T) {
	s := newStore(t, t.TempDir())
	c := claim(time.Hour)
	join(t, s, "n", claim(time.Hour))
	st := join(t, s, "n", c)
	ctx, cancel := context.WithCancel(testContext(t))
	waits := newWaitContext(ctx)
	result := make(chan error, 1)
	go func() {
		_, err := s.Wait(waits, "n", c.ID, st.Rev)
		result <- err
	}()
	waits.awaitWaiter()
	cancel()
	within(t, "a wait after Ctrl-C", func() {
		if err := <-result; !errors.Is(err, context.Canceled) {
			t.Errorf("got %v", err)
		}
	})
}

// Closing any descriptor of a file releases its fcntl lock, but not its flock. The test opens,
// tries to lock and closes each of the store's files.
func TestClosingOtherDescriptorKeepsLock(t *testing.T) {
	dir := t.TempDir()
	a, b := newStore(t, dir), newStore(t, dir)
	join(t, a, "n", claim(time.Hour))
	quiet(a, b)
	for _, file := range []string{filepath.Join(aliveDir, a.self.id), a.shardOf("n").file, filepath.Join(namesDir, "n"), bootFile} {
		for _, flag := range []int{os.O_RDONLY, os.O_RDWR} {
			f, err := os.OpenFile(filepath.Join(dir, file), flag, 0)
			must(t, err)
			if ok, err := tryLock(f); err == nil && ok {
				must(t, unlock(f))
			}
			must(t, f.Close())
		}
	}
	other := newStore(t, dir)
	must(t, other.Close())
	c := claim(time.Hour)
	c.NoWait = true
	for _, s := range []*Store{a, b} {
		if st := join(t, s, "n", c); st.State != lease.Busy {
			t.Errorf("a second handle of this process is %v", st.State)
		}
	}
}
