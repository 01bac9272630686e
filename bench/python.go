//go:build unix

package main

import (
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

//go:embed python/worker.py
var pythonWorker string

const (
	redisPy             = "redis-py"
	adoptedRedisPy      = "redis-py, adopted"
	redisPyPollInterval = 100 * time.Millisecond
)

var pythonLibraries = []string{ours, adoptedRedisPy, redisPy, "redis-py, 1 ms polls", "python-redis-lock"}

// A pythonLoad configures a Python worker. All workers use the same lock.
type pythonLoad struct {
	Library string
	Hold    time.Duration
	Jitter  time.Duration // the maximum random addition to Hold
	Pause   time.Duration // between a release and the same worker's next request
}

// pythonHandoff makes two processes alternate. The pause outlasts redis-py's 100 ms polling
// interval, the hold outlasts the pause, and the jitter spreads releases evenly between polls.
var pythonHandoff = pythonLoad{Hold: 120 * time.Millisecond, Jitter: 100 * time.Millisecond, Pause: 110 * time.Millisecond}

// inPython runs a load in n Python processes for each library.
func inPython(libraries []string, n int, l pythonLoad, columns ...metric) scenario {
	base := ours
	if slices.Contains(libraries, redisPy) {
		base = redisPy
	}
	return scenario{columns: withCost(append(columns, agentRSS)...), base: base, open: func(s server) (all []contender, err error) {
		p, err := currentPython()
		if err != nil {
			return nil, err
		}
		for _, library := range libraries {
			l.Library = library
			c, err := p.contender(s, n, l)
			if err != nil {
				return nil, err
			}
			all = append(all, c)
		}
		return all, nil
	}}
}

// pythonInterpreter returns the interpreter of the repository's virtual environment.
func pythonInterpreter() (string, error) {
	work, err := exec.Command("go", "env", "GOWORK").Output()
	if err != nil {
		return "", fmt.Errorf("locating the repository: %w", err)
	}
	cmd := exec.Command(filepath.Join(filepath.Dir(string(work)), ".ci", "python"), "run", "-c", "import sys; print(sys.executable)")
	cmd.Stderr = os.Stderr
	path, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("creating the Python environment: %w", err)
	}
	return strings.TrimSpace(string(path)), nil
}

// A pythonRuntime has the programs that a worker needs.
type pythonRuntime struct {
	interpreter string
	agent       command
	path        string // if not empty, the directory of a package that replaces this checkout's
}

// currentPython returns the runtime of this checkout.
func currentPython() (p pythonRuntime, err error) {
	if p.interpreter, err = pythonInterpreter(); err != nil {
		return p, err
	}
	p.agent, err = buildCommand()
	return p, err
}

// A pythonClient is a library and the runtime that provides it.
type pythonClient struct {
	name, library string
	runtime       pythonRuntime
}

// eachPythonClient returns an opener that calls connect for this checkout's package, for that of the
// last release, and for the other libraries. It needs the Git history.
func eachPythonClient(others []string, connect func(server, pythonClient) (roundFunc, error)) opener {
	return func(s server) (all []contender, err error) {
		current, err := currentPython()
		if err != nil {
			return nil, err
		}
		released := current
		if released.agent, err = buildRelease(); err != nil {
			return nil, err
		}
		released.path = filepath.Join(filepath.Dir(string(released.agent)), "python", "src")

		clients := []pythonClient{{ours, ours, current}, {lastRelease, ours, released}}
		for _, library := range others {
			clients = append(clients, pythonClient{library, library, current})
		}
		for _, c := range clients {
			r, err := connect(s, c)
			if err != nil {
				return nil, err
			}
			all = append(all, contender{c.name, r})
		}
		return all, nil
	}
}

// command returns a process that runs a program. Its REDLATCH_URL names the server.
func (p pythonRuntime) command(s server, program, argument string) *exec.Cmd {
	cmd := exec.Command(p.interpreter, "-c", program, argument)
	cmd.Env = append(p.agent.environment("redis://"+s.addr), "REDLATCH_BIN="+string(p.agent), "PYTHONPATH="+p.path)
	return cmd
}

// start runs a program in n processes for the duration of the scenario. The program's argument is
// config in JSON.
func (p pythonRuntime) start(s server, n int, program string, config any) ([]*child, error) {
	argument, err := json.Marshal(config)
	if err != nil {
		return nil, err
	}
	children := make([]*child, n)
	for i := range children {
		if children[i], err = startWorker(p.command(s, program, string(argument))); err != nil {
			return nil, err
		}
		s.atEnd(children[i].end)
	}
	return children, nil
}

// contender starts n workers for the duration of the scenario.
func (p pythonRuntime) contender(s server, n int, l pythonLoad) (contender, error) {
	children, err := p.start(s, n, pythonWorker, l)
	if err != nil {
		return contender{}, err
	}
	return contender{l.Library, func(d time.Duration) (figures, error) {
		if n > 1 {
			d = max(d, 10*l.Hold, 10*redisPyPollInterval)
		}
		var holds [][]timedHold
		f, err := s.measure(func() (_ sample, err error) {
			if holds, err = runRound[[]timedHold](children, d); err != nil {
				return sample{}, err
			}
			return mergeHolds(holds)
		})
		if err != nil {
			return nil, err
		}
		if n > 1 {
			f[rate] = rateWithin(slices.Concat(holds...), d)
		}
		if l.Library != ours {
			return f, nil
		}
		if f[agentRSS], err = largestRSS(p.agent); err != nil {
			return nil, err
		}
		return f, nil
	}}, nil
}

// rateWithin returns the acquisitions per second in the first d of a round. After that, the lock is
// mostly idle while the last waiters sleep, which would understate a polling library's rate.
func rateWithin(holds []timedHold, d time.Duration) float64 {
	start := time.Duration(math.MaxInt64)
	for _, h := range holds {
		start = min(start, h.Acquired)
	}
	var n float64
	for _, h := range holds {
		if h.Acquired-start < d {
			n++
		}
	}
	return n / d.Seconds()
}

// largestRSS returns the resident memory, in bytes, of the largest process that runs c.
func largestRSS(c command) (float64, error) {
	out, err := exec.Command("ps", "-A", "-ww", "-o", "rss=", "-o", "args=").Output()
	if err != nil {
		return 0, fmt.Errorf("ps: %w", err)
	}
	var largest float64
	for line := range strings.Lines(string(out)) {
		rss, args, _ := strings.Cut(strings.TrimSpace(line), " ")
		if kib, err := strconv.ParseFloat(rss, 64); err == nil && strings.HasPrefix(args, string(c)) {
			largest = max(largest, kib*1024)
		}
	}
	if largest == 0 {
		return 0, errors.New("no agent is running")
	}
	return largest, nil
}
