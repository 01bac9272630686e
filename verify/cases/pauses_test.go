//go:build unix

package cases

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/redisstore"
)

// TestHolderProcess is the body of a child process. It holds the lock "n" and prints its state.
func TestHolderProcess(t *testing.T) {
	addr := os.Getenv("REDLATCH_STATE_ADDR")
	if addr == "" {
		return // not running as a child
	}
	ttl, err := time.ParseDuration(os.Getenv("REDLATCH_STATE_TTL"))
	if err != nil {
		t.Fatal(err)
	}
	var mu sync.Mutex
	say := func(format string, args ...any) {
		mu.Lock()
		defer mu.Unlock()
		fmt.Printf("\n> "+format+"\n", args...)
	}
	l := locker(t, newRedisStore(t, &redis.Options{Addr: addr}, redisstore.Options{}), redlatch.Config{OnUnavailable: redlatch.Wait, Observer: redlatch.Observer{
		Renewed: func(e redlatch.Event) { say("renewed %v", e.Slack) },
		Late:    func(e redlatch.Event) { say("late %v", e.Slack) },
	}})
	held := mustLock(t, l, "n", redlatch.Options{TTL: ttl})
	say("held %d", held.Fence())
	for range len(os.Getenv("REDLATCH_STATE_SPIN")) {
		go func() {
			for n := 0; ; n++ { //nolint:staticcheck // spins on purpose
				_ = n
			}
		}()
	}
	input := bufio.NewScanner(os.Stdin)
	for input.Scan() {
		switch word := input.Text(); word {
		case "valid":
			say("valid %v", held.Valid())
		case "why":
			<-held.Context().Done()
			say("lost %v", context.Cause(held.Context()))
		case "again":
			_ = held.Unlock()
			held = mustLock(t, l, "n", redlatch.Options{TTL: ttl})
			say("held %d", held.Fence())
		}
	}
	_ = held.Unlock()
}

type holderProcess struct {
	t     *testing.T
	cmd   *exec.Cmd
	send  func(word string)
	lines chan string
}

func startHolder(t *testing.T, addr string, ttl time.Duration, env ...string) *holderProcess {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^TestHolderProcess$", "-test.count=1")
	cmd.Env = append(os.Environ(), append(env, "REDLATCH_STATE_ADDR="+addr, "REDLATCH_STATE_TTL="+ttl.String())...)
	in, err1 := cmd.StdinPipe()
	out, err2 := cmd.StdoutPipe()
	if err := errors.Join(err1, err2, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	c := &holderProcess{t: t, cmd: cmd, lines: make(chan string, 10000)}
	c.send = func(word string) { fmt.Fprintln(in, word) }
	done := make(chan struct{})
	go func() {
		defer close(done)
		for s := bufio.NewScanner(out); s.Scan(); {
			if line, ok := strings.CutPrefix(s.Text(), "> "); ok {
				c.lines <- line
			}
		}
	}()
	t.Cleanup(func() {
		in.Close()
		_ = cmd.Process.Kill()
		<-done
		_ = cmd.Wait()
	})
	return c
}

// expect waits for a line with the given prefix and returns the rest.
func (c *holderProcess) expect(begins string) string {
	c.t.Helper()
	timeout := time.After(testTimeout)
	for {
		select {
		case line := <-c.lines:
			if rest, ok := strings.CutPrefix(line, begins); ok {
				return strings.TrimSpace(rest)
			}
			if strings.HasPrefix(line, "lost") {
				c.t.Fatalf("waiting for %q, got %q", begins, line)
			}
		case <-timeout:
			c.t.Fatalf("the child did not print %q", begins)
		}
	}
}

func (c *holderProcess) signal(s syscall.Signal) {
	c.t.Helper()
	if err := servertest.Signal(c.cmd.Process, s); err != nil {
		c.t.Fatal(err)
	}
}

// The process is stopped for longer than its lease.
func TestCK05PausedHolderDetectsLossAtFirstUse(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	c := startHolder(t, server.Addr(), 2*time.Second)
	first := c.expect("held")
	c.signal(syscall.SIGSTOP)
	got := mustLock(t, defaultLocker(t, server), "n", redlatch.Options{})
	c.send("valid")
	c.signal(syscall.SIGCONT)
	if valid := c.expect("valid"); valid != "false" {
		t.Error("the hold is still valid")
	}
	c.send("why")
	c.expect("lost")
	if fmt.Sprint(got.Fence()) <= first {
		t.Errorf("fence %d after %s", got.Fence(), first)
	}
	c.send("again")
	mustUnlock(t, got)
	c.expect("held")
}

// The response is delayed until another client holds the lock.
func TestCK06LateResponseAcquiresNothing(t *testing.T) {
	t.Parallel()
	server := startRedis(t)
	r := relay.Start(t, server.Addr())
	slow := locker(t, newRedisStore(t, &redis.Options{Addr: r.Addr()}, redisstore.Options{}), redlatch.Config{})
	b := defaultLocker(t, server)
	warm := mustLock(t, slow, "n", redlatch.Options{})
	last := warm.Fence()
	mustUnlock(t, warm)
	for range 2 {
		mustUnlock(t, mustLock(t, slow, "warm", redlatch.Options{})) // connect before replies are frozen
		r.Freeze(relay.Replies)
		result := lockAsync(t.Context(), slow, "n", redlatch.Options{TTL: 300 * time.Millisecond})
		servertest.Eventually(t, testTimeout, "the grant", func() bool { // it may already have expired
			q, err := b.Inspect(t.Context(), "n")
			return err == nil && q.Last > last
		})
		got := mustLock(t, b, "n", redlatch.Options{Confirm: true})
		if got.Fence() <= last {
			t.Errorf("fence %d after %d", got.Fence(), last)
		}
		last = got.Fence()
		r.Thaw()
		a := <-result
		checkError(t, a.err, redlatch.ErrUnavailable, "")
		if !got.Valid() {
			t.Error("the late response ended the next hold")
		}
		mustUnlock(t, got)
	}
}
