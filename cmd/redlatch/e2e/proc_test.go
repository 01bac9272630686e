// Package e2e tests the redlatch command from its command line, against real servers.
package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// waitTimeout limits waits for another process.
const waitTimeout = servertest.Patience

// longTTL is a lease that does not expire during a test, even on a slow machine.
const longTTL = "10m"

// output is a buffer that can be read while a process writes to it.
type output struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.String()
}

// proc is one invocation of redlatch.
type proc struct {
	t        *testing.T
	cmd      *exec.Cmd // nil for an in-process invocation
	args     []string
	out, err output
	ended    chan struct{}
	exit     int // valid after exit
}

func startEnv(t *testing.T, env []string, args ...string) *proc {
	t.Helper()
	p := &proc{t: t, cmd: exec.Command(binary, args...), ended: make(chan struct{})}
	p.cmd.Env = env
	p.run()
	return p
}

func (p *proc) run() {
	t := p.t
	t.Helper()
	p.args = p.cmd.Args[1:]
	p.cmd.Stdout, p.cmd.Stderr = &p.out, &p.err
	p.cmd.WaitDelay = waitTimeout / 3 // descendants may keep the pipes open
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(p.ended)
		_ = p.cmd.Wait() // the result is in ProcessState
		p.exit = p.cmd.ProcessState.ExitCode()
	}()
	t.Cleanup(func() {
		if p.cmd.Process.Signal(syscall.SIGTERM) != nil { // Windows has no signals
			_ = p.cmd.Process.Kill()
		}
		select {
		case <-p.ended:
		case <-time.After(waitTimeout):
			_ = p.cmd.Process.Kill()
			t.Errorf("%q did not exit after being signaled", p.args)
		}
	})
}

// code waits for the process to exit and returns its exit code.
func (p *proc) code() int {
	p.t.Helper()
	select {
	case <-p.ended:
	case <-time.After(2 * waitTimeout): // a lease may have to expire first
		p.t.Fatalf("%q still runs; stdout %q, stderr %q", p.args, p.out.String(), p.err.String())
	}
	return p.exit
}

// want waits for the process to exit and checks its exit code.
func (p *proc) want(code int) *proc {
	p.t.Helper()
	if got := p.code(); got != code {
		p.t.Errorf("%q: exit code %d, want %d; stdout %q, stderr %q", p.args, got, code, p.out.String(), p.err.String())
	}
	return p
}

// waitFor waits until the process has printed the text.
func (p *proc) waitFor(o *output, text string) *proc {
	p.t.Helper()
	servertest.Eventually(p.t, waitTimeout, fmt.Sprintf("%q from %q", text, p.args), func() bool {
		return strings.Contains(o.String(), text)
	})
	return p
}

// wantContains fails unless text contains every part.
func wantContains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is not in %q", part, text)
		}
	}
}

// document parses the last line of a text as JSON.
func document(t *testing.T, text string) map[string]any {
	t.Helper()
	lines := strings.Split(strings.TrimSpace(text), "\n")
	var doc map[string]any
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), &doc); err != nil {
		t.Fatalf("%v in %q", err, text)
	}
	return doc
}
