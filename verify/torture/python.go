//go:build unix

package torture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// PythonTopologies lists the topologies that support Config.Python.
//
// Without Config.Defaults, all workers of such a run use the empty prefix, because only clients with the same prefix share
// fences and the queue. redis-py's locks do not wait for replicas, so the servers start no
// failover that the run has not planned. The redis-py clients have no timeout and no retries,
// because redis-py itself reports a loss after it has sent a release twice.
var PythonTopologies = []string{"redis", "sentinel", "cluster"}

// The ways in which a Python worker locks.
const (
	nativeAPI      = "redlatch.lock"
	clientAPI      = "configure(client)" // redlatch.lock with a redis-py client instead of a URL
	convertedAPI   = "converted"         // redis-py's lock after adopt
	unconvertedAPI = "unconverted"       // redis-py's own lock
)

// A pythonKind is a kind of Python worker.
type pythonKind struct {
	API     string
	Asyncio bool // contend in tasks instead of threads

	// Quiet limits the worker to one lock at a time. In a busy agent, a release waits behind other
	// requests, and never reaches a stalled server.
	Quiet bool
}

var pythonKinds = []pythonKind{
	{API: nativeAPI},
	{API: nativeAPI, Asyncio: true},
	{API: convertedAPI},
	{API: convertedAPI, Asyncio: true},
	{API: convertedAPI, Quiet: true},
	{API: unconvertedAPI},
}

// defaultPythonKinds omits redis-py's own lock, which a failover can lose. Each API has a worker on
// both sides of the network.
var defaultPythonKinds = []pythonKind{
	{API: nativeAPI},
	{API: nativeAPI, Asyncio: true},
	{API: clientAPI},
	{API: clientAPI, Asyncio: true},
	{API: convertedAPI},
	{API: convertedAPI, Asyncio: true},
}

func (cfg Config) pythonKinds() []pythonKind {
	if cfg.Defaults {
		return defaultPythonKinds
	}
	return pythonKinds
}

func (k pythonKind) String() string {
	switch {
	case k.Quiet:
		return k.API + " with one thread"
	case k.Asyncio:
		return k.API + " with asyncio"
	}
	return k.API + " with threads"
}

func (k pythonKind) hasAgent() bool    { return k.API != "" && k.API != unconvertedAPI }
func (k pythonKind) usesRedisPy() bool { return k.API == convertedAPI || k.API == unconvertedAPI }

// Besides contending, a worker with an agent runs probes: locks that nobody else wants, so that their
// leases begin during the call. See python/worker.py.
const (
	probeTag        = "{probe}" // puts all probes in one slot of a cluster, at which long faults aim
	renewalProbeTTL = 3 * time.Second
)

// pythonConfig is the part of a WorkerConfig that only Python workers read.
type pythonConfig struct {
	pythonKind

	Renew           string
	AlternatesTTL   bool   // every second converted lock takes its lease from adopt's ttl
	Prefix          string // turns a name into its key
	Service         string // the master's name in Sentinel
	ProbeTag        string
	RenewalProbeTTL time.Duration
	KillRequest     string // the path of the file that requests the death of the agent
}

var renewModes = []string{"with", "true"}

// validatePython rejects a configuration that cannot run with Python workers.
func (cfg Config) validatePython() error {
	otherWorkers := cfg.Release != "" || cfg.Peer != "" || cfg.Skew != 0
	otherWork := len(cfg.Workloads) > 0 || cfg.Bursts || cfg.Broken != Sound
	switch {
	case !slices.Contains(PythonTopologies, cfg.Topology):
		return fmt.Errorf("topology %q has no Python workers: use one of %s", cfg.Topology, strings.Join(PythonTopologies, ", "))
	case cfg.Processes <= len(cfg.pythonKinds()):
		return fmt.Errorf("%d processes are too few for each kind of worker: use at least %d", cfg.Processes, len(cfg.pythonKinds())+1)
	case cfg.Defaults && cfg.Names < 2:
		return errors.New("with default settings, Python workers need at least two names")
	case cfg.Renew != "" && !slices.Contains(renewModes, cfg.Renew):
		return fmt.Errorf("unknown renew argument %q: use one of %s", cfg.Renew, strings.Join(renewModes, ", "))
	case otherWorkers || otherWork:
		return errors.New("a run with Python workers takes no release, peer, skew, workload, bursts or injected bug")
	}
	return nil
}

func (s *slot) pythonConfig(kind pythonKind) pythonConfig {
	return pythonConfig{
		pythonKind:      kind,
		Renew:           cmp.Or(s.run.cfg.Renew, renewModes[(s.number+s.starts)%len(renewModes)]),
		AlternatesTTL:   s.run.cfg.Renew == "",
		Prefix:          keyOf(""),
		Service:         servertest.Service,
		ProbeTag:        probeTag,
		RenewalProbeTTL: renewalProbeTTL,
		KillRequest:     s.killRequestPath(),
	}
}

func (s *slot) killRequestPath() string {
	return filepath.Join(s.run.dir, fmt.Sprintf("kill-agent-%d", s.number))
}

// killAgent asks the slot's worker to kill its agent when it next holds a lock. An agent that is
// killed at another time may still be starting, and the worker would then rightly fall back.
func (s *slot) killAgent() error {
	s.run.count(killingAgent)
	return os.WriteFile(s.killRequestPath(), nil, 0o600)
}

// pythonPrograms returns a Go worker and each kind of Python worker. They use the working tree's
// package and command, unless PYTHONPATH and REDLATCH_BIN name others. It writes its files to dir.
func pythonPrograms(ctx context.Context, kinds []pythonKind, dir string) ([]program, error) {
	work, err := outputOf(exec.CommandContext(ctx, "go", "env", "GOWORK"))
	if err != nil {
		return nil, err
	}
	if !filepath.IsAbs(work) {
		return nil, errors.New("no go.work found: run this inside the repository")
	}
	root := filepath.Dir(work)
	env, err := pythonEnv(ctx, root, dir)
	if err != nil {
		return nil, err
	}
	// The imports fill the bytecode cache, so that workers start quickly.
	find := exec.CommandContext(ctx, filepath.Join(root, ".ci", "python"), "run", "-c", "import sys, redlatch.redis_py; print(sys.executable)")
	find.Env = env
	interpreter, err := outputOf(find)
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	programs := []program{{version: "Go", path: self}}
	script := filepath.Join(root, "verify", "torture", "python", "worker.py")
	for _, kind := range kinds {
		programs = append(programs, program{version: kind.String(), path: interpreter, args: []string{script}, env: env, python: kind})
	}
	return programs, nil
}

// pythonEnv returns an environment without the user's settings. It builds the command if necessary.
func pythonEnv(ctx context.Context, root, dir string) ([]string, error) {
	command := os.Getenv("REDLATCH_BIN")
	if command == "" {
		command = filepath.Join(dir, "redlatch")
		build := exec.CommandContext(ctx, "go", "build", "-o", command, "./cmd/redlatch")
		build.Dir = root
		if _, err := outputOf(build); err != nil {
			return nil, err
		}
	}
	config := filepath.Join(dir, "config.toml")
	if err := os.WriteFile(config, nil, 0o600); err != nil {
		return nil, err
	}
	env := slices.DeleteFunc(os.Environ(), func(variable string) bool { return strings.HasPrefix(variable, "REDLATCH_") })
	return append(env, "REDLATCH_BIN="+command, "REDLATCH_CONFIG="+config,
		"PYTHONDONTWRITEBYTECODE=", "PYTHONPYCACHEPREFIX="+filepath.Join(root, "python", ".venv", "bytecode")), nil
}

// outputOf runs a command and returns its trimmed output.
func outputOf(cmd *exec.Cmd) (string, error) {
	var diagnostics strings.Builder
	cmd.Stderr = &diagnostics
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%v: %w\n%s", cmd, err, &diagnostics)
	}
	return strings.TrimSpace(string(out)), nil
}
