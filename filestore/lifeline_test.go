//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd || windows

package filestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/precheck"
	"github.com/redlatch/redlatch/lease"
)

func init() {
	roles["guarded"], roles["guard"] = guarded, guard
}

// guarded acquires a lock and passes its lifeline to a guard process, which exits when the
// inherited pipe is closed.
func guarded(dir string) error {
	s, err := New(dir, Options{})
	if err != nil {
		return err
	}
	st, err := acquire(context.Background(), s, "n", claim(ttlOfGuarded()))
	if err != nil {
		return err
	}
	line, err := s.Lifeline()
	if err != nil {
		return err
	}
	fd, err := strconv.Atoi(os.Getenv(fileEnv))
	if err != nil {
		return err
	}
	until := os.NewFile(uintptr(fd), "until")
	cmd := exec.Command(os.Args[0], dir)
	cmd.Env = append(os.Environ(), roleEnv+"=guard")
	cmd.Stdin = until
	if _, err := inherit(cmd, line); err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	if err := errors.Join(line.Close(), until.Close()); err != nil {
		return err
	}
	fmt.Println("held", st.Ticket)
	_, _ = io.Copy(io.Discard, os.Stdin)
	return nil
}

func guard(string) error {
	_, err := io.Copy(io.Discard, os.Stdin)
	return err
}

const ttlEnv = "FILESTORE_TEST_TTL"

func ttlOfGuarded() time.Duration {
	ttl, err := time.ParseDuration(os.Getenv(ttlEnv))
	if err != nil {
		return time.Hour
	}
	return ttl
}

// startGuarded returns the holder and a function that stops its guard.
func startGuarded(t *testing.T, dir string) (p *process, end func()) {
	t.Helper()
	until, write, err := os.Pipe()
	must(t, err)
	end = func() { write.Close() }
	t.Cleanup(end)
	p = startWith(t, []*os.File{until}, "guarded", dir)
	until.Close()
	p.expect(t, "held")
	return p, end
}

// A killed wrapper's command must exit before the next holder starts. Its guard keeps the lifeline
// open until then.
func TestLifelineKeepsTheLockOfAKilledHolder(t *testing.T) {
	dir := t.TempDir()
	s := newStore(t, dir)
	for _, how := range []string{"killed", "exited without releasing"} {
		p, end := startGuarded(t, dir)
		c := claim(time.Minute)
		queued := join(t, s, "n", c)
		result := waitInBackground(t, s, "n", c.ID, queued)
		if how == "killed" {
			p.kill()
		} else {
			p.in.Close()
			_ = p.Wait()
		}
		select {
		case st := <-result:
			t.Fatalf("%s: while the guard is running: %+v", how, st)
		case <-time.After(3 * s.o.Poll): // several polls
		}
		if q, err := s.Inspect(testContext(t), "n"); err != nil || len(q.Holders()) != 1 || q.Holders()[0].ID == c.ID {
			t.Errorf("%s: %+v, %v", how, q.Claims, err)
		}
		ended := time.Now()
		end()
		if st := <-result; st.State != lease.Held {
			t.Errorf("%s: after the guard exited: %+v", how, st)
		}
		t.Logf("%s: acquired %v after the guard exited", how, time.Since(ended))
		leave(t, s, "n", c.ID, lease.Seal{})
	}
}

// A guard that hangs holds the lock no longer than the lease.
func TestLifelineEndsWithTheLease(t *testing.T) {
	dir := t.TempDir()
	s := newStore(t, dir)
	t.Setenv(ttlEnv, "400ms")
	p, end := startGuarded(t, dir)
	p.kill()
	defer func() { // the guard's open file could prevent the removal of the directory
		end()
		eventually(t, "the guard to exit", func() bool {
			files, err := os.ReadDir(filepath.Join(dir, aliveDir))
			must(t, err)
			return !slices.ContainsFunc(files, func(f fs.DirEntry) bool { return f.Name() != s.self.id && !s.dead(f.Name()) })
		})
	}()
	if st, err := acquire(testContext(t), s, "n", claim(time.Minute)); err != nil || st.State != lease.Held {
		t.Errorf("after the lease: %+v, %v", st, err)
	}
}

func TestChildClosingLifelineKeepsParentLock(t *testing.T) {
	dir := t.TempDir()
	s, holder := newStore(t, dir), newStore(t, dir)
	join(t, holder, "n", claim(time.Hour))
	line, err := holder.Lifeline()
	must(t, err)
	child := exec.Command(os.Args[0], dir)
	child.Env = append(os.Environ(), roleEnv+"=guard", "GORACE=atexit_sleep_ms=0")
	_, err = inherit(child, line)
	must(t, err)
	must(t, child.Run(), line.Close()) // it exits immediately, because its input is empty
	c := claim(time.Hour)
	c.NoWait = true
	if st := join(t, s, "n", c); st.State != lease.Busy {
		t.Errorf("Join while the holder is alive = %v, want busy", st.State)
	}
}

// A child has the lifeline only if it is passed explicitly.
func TestLifelineIsNotInheritedByOthers(t *testing.T) {
	dir := t.TempDir()
	s, holder := newStore(t, dir), newStore(t, dir)
	join(t, holder, "n", claim(time.Hour))
	line, err := holder.Lifeline()
	must(t, err)
	start(t, "guard", dir)
	crash(holder)
	c := claim(time.Hour)
	c.NoWait = true
	if st := join(t, s, "n", c); st.State != lease.Busy {
		t.Errorf("with the lifeline open: %v", st.State)
	}
	must(t, line.Close())
	if st := join(t, s, "n", c); st.State != lease.Held {
		t.Errorf("with the lifeline closed: %v", st.State)
	}
}

func TestLifelineOfAClosedStore(t *testing.T) {
	s := newStore(t, t.TempDir())
	s.Close()
	if f, err := s.Lifeline(); !errors.Is(err, precheck.ErrClosed) {
		t.Errorf("got %v, %v", f, err)
	}
}
