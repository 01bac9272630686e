//go:build unix && proof

package maintenance

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// programs holds the absolute paths of what the workload runs.
type programs struct {
	command, interpreter, pythonPath, worker string
}

// findPrograms returns the working tree's programs, unless the environment names others.
func findPrograms(t *testing.T) programs {
	dir, err := os.Getwd()
	must(t, err)
	p := programs{
		command:     os.Getenv("REDLATCH_BIN"),
		interpreter: cmp.Or(os.Getenv("PYTHON"), "python3"),
		pythonPath:  cmp.Or(os.Getenv("PYTHONPATH"), filepath.Join(dir, "../../python/src")),
		worker:      filepath.Join(dir, "worker.py"),
	}
	// A version manager's wrapper would not work in a host's environment.
	interpreter, err := exec.Command(p.interpreter, "-c", "import sys; print(sys.executable)").Output()
	must(t, err)
	p.interpreter = strings.TrimSpace(string(interpreter))
	if p.command == "" {
		p.command = filepath.Join(t.TempDir(), "redlatch")
		if output, err := exec.Command("go", "build", "-ldflags=-s", "-o", p.command, "../../cmd/redlatch").CombinedOutput(); err != nil {
			t.Fatalf("build the command: %v\n%s", err, output)
		}
	}
	return p
}

// A host runs the processes of one row in a private directory, without the user's settings.
type host struct {
	programs

	t     *testing.T
	dir   string
	group *servertest.Group
}

func newHost(t *testing.T, p programs) *host {
	dir := t.TempDir()
	group, err := servertest.NewGroup(dir)
	must(t, err)
	t.Cleanup(group.End)
	return &host{programs: p, t: t, dir: dir, group: group}
}

// lines returns the lines that processes have appended to a file.
func (h *host) lines(file string) []string {
	text, err := os.ReadFile(filepath.Join(h.dir, file))
	if !errors.Is(err, os.ErrNotExist) {
		must(h.t, err)
	}
	return slices.Collect(strings.Lines(string(text)))
}

// A process is a run of the command or of the Python worker.
type process struct {
	host   *host
	role   string
	cmd    *exec.Cmd
	input  io.WriteCloser
	log    string
	exited chan struct{}
}

// spawn starts a program that uses the store at url. role describes it in messages.
func (h *host) spawn(role, url, program string, args ...string) *process {
	log, err := os.CreateTemp(h.dir, "log")
	must(h.t, err)
	defer log.Close()
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = h.dir, log, log
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + h.dir, "XDG_RUNTIME_DIR=" + h.dir,
		"REDLATCH_URL=" + url, "REDLATCH_BIN=" + h.command, "PYTHONPATH=" + h.pythonPath,
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: h.group.ID()}
	input, err := cmd.StdinPipe()
	must(h.t, err)
	must(h.t, cmd.Start())
	p := &process{host: h, role: role, cmd: cmd, input: input, log: filepath.Base(log.Name()), exited: make(chan struct{})}
	go func() {
		defer close(p.exited)
		_ = cmd.Wait() // wait reads the exit code
	}()
	h.t.Cleanup(func() {
		_ = cmd.Process.Kill() // it has usually exited
		<-p.exited
		if output := p.output(); h.t.Failed() && output != "" {
			h.t.Logf("output of %s:\n%s", role, output)
		}
	})
	return p
}

func (h *host) redlatch(role, url string, args ...string) *process {
	return h.spawn(role, url, h.command, args...)
}

func (p *process) output() string { return strings.Join(p.host.lines(p.log), "") }

func (p *process) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// wait returns the exit code.
func (p *process) wait() int {
	p.host.t.Helper()
	select {
	case <-p.exited:
	case <-time.After(patience):
		p.host.t.Fatalf("%s is stuck", p.role)
	}
	return p.cmd.ProcessState.ExitCode()
}

// wantExit waits for the process to exit with one of the codes.
func (p *process) wantExit(codes ...int) {
	p.host.t.Helper()
	if code := p.wait(); !slices.Contains(codes, code) {
		p.host.t.Errorf("%s exited with %d, want one of %v", p.role, code, codes)
	}
}

// awaitLines waits until the process has made a file n lines long.
func (p *process) awaitLines(file string, n int) {
	t := p.host.t
	t.Helper()
	await(t, p.role+" to write to "+file, func() bool { return p.hasExited() || len(p.host.lines(file)) >= n })
	if len(p.host.lines(file)) < n {
		t.Fatalf("%s exited early with %d", p.role, p.wait())
	}
}

// A finding is the result of one of doctor's checks.
type finding struct {
	Check, Result, Reason, Fix string
}

// doctor returns doctor's first finding for a check.
func (h *host) doctor(url, check string) finding {
	h.t.Helper()
	p := h.redlatch("doctor", url, "doctor", "--json")
	p.wait()
	var report struct{ Checks []finding }
	err := json.NewDecoder(strings.NewReader(p.output())).Decode(&report)
	i := slices.IndexFunc(report.Checks, func(f finding) bool { return f.Check == check })
	if i < 0 {
		h.t.Fatalf("doctor did not check %s (decoding error: %v):\n%s", check, err, p.output())
	}
	return report.Checks[i]
}

// wantFinding requires a result of one of doctor's checks.
func (h *host) wantFinding(url, check, result string) {
	h.t.Helper()
	if got := h.doctor(url, check); got.Result != result {
		h.t.Errorf("doctor reports %+v, want %s", got, result)
	}
}
