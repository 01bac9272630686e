//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd

package filestore

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

func init() { roles["daemon"] = daemon }

// inherit passes f to cmd, and returns its descriptor there.
func inherit(cmd *exec.Cmd, f *os.File) (uintptr, error) {
	cmd.ExtraFiles = append(cmd.ExtraFiles, f)
	return uintptr(2 + len(cmd.ExtraFiles)), nil
}

func (p *process) signal(t *testing.T, sig syscall.Signal) {
	t.Helper()
	if err := servertest.Signal(p.Process, sig); err != nil {
		t.Fatal(err)
	}
}

// stop stops the process at a moment when it does not hold the name's shard lock.
func (p *process) stop(t *testing.T, s *Store, name string) {
	t.Helper()
	sh := s.shardOf(name)
	must(t, s.lockShard(testContext(t), sh))
	defer sh.release()
	p.signal(t, syscall.SIGSTOP)
	if _, err := syscall.Wait4(p.Process.Pid, nil, syscall.WUNTRACED, nil); err != nil {
		t.Fatal(err)
	}
}

func TestReleaseWakesAnotherProcess(t *testing.T) {
	dir := t.TempDir()
	s, err := New(dir, Options{Poll: time.Hour}) // only a notification can wake the waiter in time
	must(t, err)
	defer func() { must(t, s.Close()) }()
	p := start(t, "hold", dir, "n", "1h")
	p.expect(t, "held")
	c := claim(time.Hour)
	queued := join(t, s, "n", c)
	defer time.AfterFunc(50*time.Millisecond, func() { fmt.Fprintln(p.in, "leave") }).Stop() // the test also passes if Wait has not blocked yet
	if st, err := s.Wait(testContext(t), "n", c.ID, queued.Rev); err != nil || st.State != lease.Held {
		t.Errorf("got %+v, %v", st, err)
	}
	p.expect(t, "left")
}

func TestStoppedHolderLosesLease(t *testing.T) {
	dir := t.TempDir()
	s := newStore(t, dir)
	p := start(t, "hold", dir, "n", "400ms")
	p.signal(t, syscall.SIGSTOP) // may arrive before or after it acquires the lock
	p.signal(t, syscall.SIGCONT)
	fence := p.expect(t, "held")
	p.stop(t, s, "n")
	c := claim(time.Minute)
	got, err := acquire(testContext(t), s, "n", c)
	if err != nil {
		t.Fatal(err)
	}
	if got.Ticket <= uint64(fence) {
		t.Errorf("fence %d after %d", got.Ticket, fence)
	}
	p.signal(t, syscall.SIGCONT)
	fmt.Fprintln(p.in, "leave")
	p.expect(t, "left")
	if st, err := s.Wait(t.Context(), "n", c.ID, 0); err != nil || st.State != lease.Held {
		t.Errorf("the stopped process released its successor's lock: %v, %v", st.State, err)
	}
}

func TestStoppedWaiterDelaysTheQueueByItsLeaseAtMost(t *testing.T) {
	dir := t.TempDir()
	s := newStore(t, dir)
	first, last := claim(time.Hour), claim(time.Hour)
	join(t, s, "n", first)
	waiters := func() int {
		t.Helper()
		q, err := s.Inspect(testContext(t), "n")
		must(t, err)
		return len(q.Waiters())
	}
	// If a machine stall expires the waiter before it is stopped, start another with a longer TTL.
	for limit := 500 * time.Millisecond; waiters() == 0; limit *= 2 {
		p := start(t, "hold", dir, "n", limit.String())
		for began := time.Now(); waiters() == 0 && time.Since(began) < 10*limit; {
			elapsed.Pause(t.Context(), time.Millisecond)
		}
		p.stop(t, s, "n")
	}
	queued := join(t, s, "n", last)
	leave(t, s, "n", first.ID, lease.Seal{})
	if got, err := acquire(testContext(t), s, "n", last); err != nil || got.Ticket != queued.Ticket {
		t.Fatalf("got %+v, %v; queued with ticket %d", got, err, queued.Ticket)
	}
}

// daemon acquires a lock and starts a process that outlives it.
func daemon(dir string) error {
	s, err := New(dir, Options{})
	if err != nil {
		return err
	}
	st, err := acquire(context.Background(), s, "n", claim(time.Hour))
	if err != nil {
		return err
	}
	cmd := exec.Command("sleep", "60")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	fmt.Println("held", st.Ticket)
	fmt.Println("daemon", cmd.Process.Pid)
	_, _ = io.Copy(io.Discard, os.Stdin)
	return nil
}

func TestDaemonDoesNotKeepTheLock(t *testing.T) {
	dir := t.TempDir()
	s := newStore(t, dir)
	for _, how := range []string{"killed", "ended"} {
		p := start(t, "daemon", dir)
		p.expect(t, "held")
		pid := int(p.expect(t, "daemon"))
		t.Cleanup(func() { _ = syscall.Kill(pid, syscall.SIGKILL) })
		if how == "killed" {
			p.kill()
		} else {
			p.in.Close()
			_ = p.Wait()
		}
		if err := syscall.Kill(pid, 0); err != nil {
			t.Fatalf("%s: the daemon is not running: %v", how, err)
		}
		c := claim(time.Minute)
		c.NoWait = true
		if st := join(t, s, "n", c); st.State != lease.Held {
			t.Errorf("%s: the next claim is %v", how, st.State)
		}
		leave(t, s, "n", c.ID, lease.Seal{})
	}
}
