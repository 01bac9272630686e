//go:build unix && proof

package bursts

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// buildDir holds the command. TestMain creates and removes it.
var buildDir string

// agentPath returns the working tree's command, unless the environment names another.
var agentPath = sync.OnceValues(func() (string, error) {
	if path := os.Getenv("REDLATCH_BIN"); path != "" {
		return path, nil
	}
	path := filepath.Join(buildDir, "redlatch")
	if output, err := exec.Command("go", "build", "-ldflags=-s", "-o", path, "../../cmd/redlatch").CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the command: %w\n%s", err, output)
	}
	return path, nil
})

// interpreterPath bypasses a version manager's wrapper, which needs the user's environment.
var interpreterPath = sync.OnceValues(func() (string, error) {
	path, err := exec.Command(cmp.Or(os.Getenv("PYTHON"), "python3"), "-c", "import sys; print(sys.executable)").Output()
	return strings.TrimSpace(string(path)), err
})

// A request is a line of the worker's input. No two requests in flight have the same name.
type request struct {
	Operation operation `json:"operation"`
	Name      string    `json:"name"`
	Seconds   float64   `json:"seconds"` // of the work, or of the bystander's lease
}

// An event is a line of the worker's output.
type event struct {
	reply

	Kind string `json:"kind"` // worked, returned or warning
	Name string `json:"name"`
}

// A pythonClient makes its calls as tasks of worker.py.
type pythonClient struct {
	t        *testing.T
	input    io.WriteCloser
	exited   chan struct{}
	exitErr  error    // set before exited is closed
	inFlight sync.Map // from a request's name to its *pendingCall
	warnings warningLog
}

type pendingCall struct {
	worked  func()
	replied chan reply
}

func startPythonClient(t *testing.T, url, namespace string) client {
	agent, err := agentPath()
	must(t, err)
	interpreter, err := interpreterPath()
	must(t, err)
	source, err := filepath.Abs("../../python/src")
	must(t, err)
	home := t.TempDir()
	group, err := servertest.NewGroup("")
	must(t, err)
	t.Cleanup(group.End)

	cmd := exec.Command(interpreter, "-B", "worker.py", url, namespace)
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + home, "XDG_RUNTIME_DIR=" + home,
		"REDLATCH_BIN=" + agent, "PYTHONPATH=" + cmp.Or(os.Getenv("PYTHONPATH"), source),
	}
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: group.ID()}
	input, err := cmd.StdinPipe()
	must(t, err)
	output, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())

	c := &pythonClient{t: t, input: input, exited: make(chan struct{})}
	go func() {
		defer close(c.exited)
		c.receive(output)
		c.exitErr = cmd.Wait()
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it has usually exited
		<-c.exited
	})
	return c
}

// receive dispatches the worker's events until its output ends.
func (c *pythonClient) receive(output io.Reader) {
	for events := json.NewDecoder(output); ; {
		var e event
		if events.Decode(&e) != nil {
			return
		}
		if e.Kind == "warning" {
			c.warnings.add(e.Message)
			continue
		}
		call, _ := c.inFlight.Load(e.Name)
		if e.Kind == "worked" {
			call.(*pendingCall).worked()
		} else {
			call.(*pendingCall).replied <- e.reply
		}
	}
}

func (c *pythonClient) call(op operation, name string, work time.Duration, worked func()) reply {
	call := &pendingCall{worked: worked, replied: make(chan reply, 1)}
	c.inFlight.Store(name, call)
	if err := json.NewEncoder(c.input).Encode(request{Operation: op, Name: name, Seconds: work.Seconds()}); err != nil {
		return reply{Verdict: otherError, Message: err.Error()}
	}
	select {
	case r := <-call.replied:
		return r
	case <-c.exited:
		return reply{Verdict: otherError, Message: fmt.Sprint("the worker has exited: ", c.exitErr)}
	}
}

func (c *pythonClient) acquireBystander(ttl time.Duration) reply {
	return c.call("acquire", bystanderName, ttl, nil)
}

func (c *pythonClient) releaseBystander() reply { return c.call("release", bystanderName, 0, nil) }

func (c *pythonClient) close() []string {
	c.input.Close()
	await(c.t, "the worker to exit", c.exited)
	must(c.t, c.exitErr)
	return c.warnings.all()
}
