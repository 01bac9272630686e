//go:build unix

package e2e

import (
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// ignoresTerm is a command that ignores SIGTERM, as do its children.
const ignoresTerm = `trap "" TERM HUP; (while :; do sleep 9; done) & (sleep 100; sleep 100) & echo $$; while :; do sleep 9; done`

// printedPID returns the process ID that the command printed.
func (p *proc) printedPID() int {
	p.t.Helper()
	p.waitFor(&p.out, "\n")
	line, _, _ := strings.Cut(p.out.String(), "\n")
	n, err := strconv.Atoi(line)
	if err != nil {
		p.t.Fatal(err)
	}
	return n
}

func TestSignalsAreForwarded(t *testing.T) {
	t.Parallel()
	p := start(t, redisURL(t), "run", "-c",
		`for s in HUP INT QUIT USR1 USR2 ABRT ILL TRAP BUS FPE SEGV SYS WINCH CONT; do trap "echo got $s" $s; done; trap 'echo got TERM; exit 9' TERM; echo ready; while :; do sleep 0.02; done`, "x")
	p.waitFor(&p.out, "ready")
	for name, sig := range map[string]syscall.Signal{
		"HUP": syscall.SIGHUP, "INT": syscall.SIGINT, "QUIT": syscall.SIGQUIT, "USR1": syscall.SIGUSR1, "USR2": syscall.SIGUSR2,
		"ABRT": syscall.SIGABRT, "ILL": syscall.SIGILL, "TRAP": syscall.SIGTRAP, "BUS": syscall.SIGBUS, "FPE": syscall.SIGFPE,
		"SEGV": syscall.SIGSEGV, "SYS": syscall.SIGSYS, "WINCH": syscall.SIGWINCH, "CONT": syscall.SIGCONT,
	} {
		p.signal(sig)
		p.waitFor(&p.out, "got "+name)
	}
	for _, sig := range []syscall.Signal{syscall.SIGPIPE, syscall.SIGALRM} { // not forwarded
		p.signal(sig)
	}
	p.signal(syscall.SIGTERM)
	p.want(9)
	wantContains(t, p.out.String(), "got TERM")
}

func TestTheWholeGroupIsStopped(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	p := start(t, store, "run", "-v", "--max-runtime", "1", "--grace", "0.3", "-c", ignoresTerm, "x").want(codeMaxRuntime)
	var group int
	if _, started, _ := strings.Cut(p.err.String(), "started pid "); started == "" {
		t.Fatalf("output does not report the started process: %q", p.err.String())
	} else if _, err := fmt.Sscan(started, &group); err != nil {
		t.Fatal(err)
	}
	if !groupGone(t, group) {
		t.Error("the process group is still running")
	}
	start(t, store, "is-held", "x").want(codeFree)
}

func TestSecondSignalKills(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	p := start(t, store, "run", "--ttl", "10m", "--grace", "2m", "-c", ignoresTerm, "x")
	group := p.printedPID()
	breakHeld(t, store, 1)
	p.waitFor(&p.err, "stopping pid")
	p.signal(syscall.SIGINT)
	p.want(codeLost)
	if !groupGone(t, group) {
		t.Error("the process group is still running")
	}
}

func TestLeftoverProcessesAreTerminated(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	p := start(t, store, "run", "--wait-background=false", "--grace", "0.3", "-c", `(trap "" TERM; sleep 100; sleep 100) >/dev/null 2>&1 & echo $$; exit 6`, "x")
	group := p.printedPID()
	p.want(6)
	wantContains(t, p.err.String(), "left processes", "setsid")
	if !groupGone(t, group) {
		t.Error("the process group is still running")
	}

	// A process that exits within half a second is not signaled. A busy machine may miss that
	// limit.
	servertest.RetryIfSlow(t, 500*time.Millisecond, func() error {
		p = start(t, store, "run", "--wait-background=false", "-c", `(sleep 0.05; echo late) & exit 0`, "x").want(0)
		if p.out.String() != "late\n" || p.err.String() != "" {
			return fmt.Errorf("a short-lived process was signaled: output = %q, messages = %q", p.out.String(), p.err.String())
		}
		return nil
	})

	// The substitution ends only after the process has left the group.
	p = start(t, store, "run", "-c", `echo $(setsid sh -c 'echo $$; exec sleep 100 >/dev/null 2>&1' &)`, "x")
	left := p.printedPID()
	t.Cleanup(func() { _ = syscall.Kill(left, syscall.SIGKILL) })
	p.want(0)
	if err := syscall.Kill(left, 0); err != nil {
		t.Errorf("a process that left the group with setsid was terminated: %v", err)
	}
	start(t, store, "is-held", "x").want(codeFree)
}

func TestADeletedLockStopsTheCommand(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	p := start(t, server.URL(), "run", "--json", "--grace", "0.2", "-c", ignoresTerm, "x")
	group := p.printedPID()
	if n, err := server.Do("DEL", "lock:x"); err != nil || n != int64(1) {
		t.Fatalf("DEL: %v, %v", n, err)
	}
	p.want(codeLost)
	wantContains(t, p.err.String(), "LOST x after", "TERM, KILL in 200ms")
	if doc := document(t, p.err.String()); doc["outcome"] != "lost" {
		t.Errorf("result = %v", doc)
	}
	if !groupGone(t, group) {
		t.Error("the process group is still running")
	}
}

// TestMargin measures the margin.
func TestTheCommandEndsBeforeItsLeaseWhenTheStoreIsGone(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	p := start(t, server.URL(), "run", "--grace", "0.2", "-c", ignoresTerm, "x")
	group := p.printedPID()
	server.Kill()
	p.want(codeLost)
	if !groupGone(t, group) {
		t.Error("the process group is still running")
	}
	wantContains(t, p.err.String(), "LOST x after", "no renewal for", "lost lock x: the command was stopped")
}

// The lock disappears without a notification.
func TestStoreLosesLock(t *testing.T) {
	t.Parallel()
	for what, c := range map[string]struct {
		query   string
		fault   func(t *testing.T, server *servertest.RedisServer)
		message string
	}{
		"it was overwritten": {"", func(t *testing.T, server *servertest.RedisServer) {
			if _, err := server.Do("SET", "lock:x", "somebody else's"); err != nil {
				t.Fatal(err)
			}
		}, "another program"},
		"it was restarted empty": {"?restore=false", func(t *testing.T, server *servertest.RedisServer) {
			server.Kill()
			server.Restart()
		}, "LOST x after"},
		"it was flushed": {"", func(t *testing.T, server *servertest.RedisServer) {
			if _, err := server.Do("FLUSHALL"); err != nil {
				t.Fatal(err)
			}
		}, "LOST x after"},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			server := servertest.Redis(t, servertest.RedisConfig{})
			p := start(t, server.URL()+c.query, "run", "--grace", "0.2", "-c", ignoresTerm, "x")
			group := p.printedPID()
			c.fault(t, server)
			p.want(codeLost)
			wantContains(t, p.err.String(), "LOST x after", c.message)
			if !groupGone(t, group) {
				t.Error("the process group is still running")
			}
		})
	}
}

// leaseLeft returns the remaining TTL of lock x on the server.
func leaseLeft(server *servertest.RedisServer) (time.Duration, error) {
	n, err := server.Do("PTTL", "lock:x")
	if err != nil {
		return 0, err
	}
	return time.ParseDuration(fmt.Sprint(n, "ms"))
}

// The outage is shorter than the lease.
func TestRunSurvivesShortOutage(t *testing.T) {
	t.Parallel()
	const ttl = time.Minute
	server := servertest.Redis(t, servertest.RedisConfig{})
	p := start(t, server.URL(), "run", "--ttl", ttl.String(), "--grace", "0.2", "-c", `trap 'exit 3' USR1; echo $$; while :; do sleep 1; done`, "x")
	p.printedPID()
	left := func() time.Duration {
		d, err := leaseLeft(server)
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	server.Stop()
	p.waitFor(&p.err, "x cannot be renewed and will be lost in ")
	server.Continue()
	p.waitFor(&p.err, "renewal of x has resumed")
	servertest.Eventually(t, waitTimeout, "a renewal", func() bool { return left() > ttl*5/6 })
	p.signal(syscall.SIGUSR1)
	p.want(3)
}

func TestOnLostWarn(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	p := start(t, store, "run", "--ttl", longTTL, "--on-lost", "warn", "--json", "-c", `trap 'exit 8' USR1; echo $$; while :; do sleep 1; done`, "x")
	p.printedPID()
	breakHeld(t, store, 1)
	p.waitFor(&p.err, "continues without it")
	p.signal(syscall.SIGUSR1)
	p.want(8)
	if doc := document(t, p.err.String()); doc["outcome"] != "lost" || doc["exit_code"] != 8.0 || doc["error"] == nil {
		t.Errorf("result = %v", doc)
	}
}

func TestOnLostSignal(t *testing.T) {
	t.Parallel()
	store := redisURL(t)
	p := start(t, store, "run", "--ttl", longTTL, "--grace", "2m", "--on-lost", "usr2", "-c", `trap 'echo told; exit 0' USR2; echo $$; while :; do sleep 1; done`, "x")
	p.printedPID()
	breakHeld(t, store, 1)
	p.want(codeLost)
	wantContains(t, p.out.String(), "told")
}

// If redlatch starts with SIGHUP ignored, so does its command.
func TestNohup(t *testing.T) {
	t.Parallel()
	p := &proc{t: t, cmd: exec.Command("sh", "-c", `trap "" HUP; exec "$@"`, "sh", binary, "run", "-c", `echo ready; read x; exit 3`, "x"), ended: make(chan struct{})}
	p.cmd.Env = environ(urlVariable + "=" + redisURL(t))
	stdin, err := p.cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	p.run()
	p.waitFor(&p.out, "ready")
	p.signal(syscall.SIGHUP)
	if _, err := io.WriteString(stdin, "go on\n"); err != nil {
		t.Fatal(err)
	}
	p.want(3)
}
