package mutants

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// DefaultLimit is the test timeout of a mutant. Some mutants make their test hang.
const DefaultLimit = 2 * time.Minute

// Result is the outcome of testing one mutant.
type Result struct {
	Mutant

	Killed bool
	Detail string // the test that failed, or why none did
	Took   time.Duration
}

// Test tests the mutants, several at a time, and calls report for one result at a time. limit is
// the test timeout of each. Mutants that ctx interrupts are not reported.
func (t *Tree) Test(ctx context.Context, mutants []Mutant, workers int, limit time.Duration, report func(Result)) {
	todo := make(chan Mutant, len(mutants))
	for _, m := range mutants {
		todo <- m
	}
	close(todo)
	var mu sync.Mutex
	var work sync.WaitGroup
	for range workers {
		work.Go(func() {
			for m := range todo {
				began := time.Now()
				detail, killed := t.testOne(ctx, m, limit)
				if ctx.Err() != nil {
					return
				}
				mu.Lock()
				report(Result{m, killed, detail, time.Since(began)})
				mu.Unlock()
			}
		})
	}
	work.Wait()
}

// testOne reports whether the tests of m fail with its change.
func (t *Tree) testOne(ctx context.Context, m Mutant, limit time.Duration) (detail string, killed bool) {
	if m.IsPython() {
		output, err := t.pytest(ctx, m, limit)
		return pytestVerdict(m, output, err)
	}
	output, err := t.goTest(ctx, m, limit)
	return verdict(m, output, err)
}

// goTest runs the tests of m. An overlay replaces m's file, so the source is not modified
// and the build cache applies. It is passed in GOFLAGS to reach the programs that tests build.
func (t *Tree) goTest(ctx context.Context, m Mutant, limit time.Duration) (output string, err error) {
	changed, err := t.mutate(m)
	if err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp("", "redlatch-mutant")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	file, overlay := filepath.Join(dir, "source"), filepath.Join(dir, "overlay.json")
	replace, err := json.Marshal(map[string]any{"Replace": map[string]string{t.path(m.File): file}})
	if err := errors.Join(err, os.WriteFile(file, []byte(changed), 0o600), os.WriteFile(overlay, replace, 0o600)); err != nil {
		return "", err
	}
	// Most of the time goes to compiling, so the tested package is not optimized.
	cmd := exec.CommandContext(ctx, "go", "test", "-vet=off", "-gcflags=-N -l", "-tags=proof", "-count=1", "-failfast", "-timeout="+limit.String(), "-run="+m.Run, ".")
	cmd.Dir = t.path(m.Dir)
	cmd.Env = append(os.Environ(), "GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+overlay)
	cmd.WaitDelay = 10 * time.Second
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// verdict interprets the result of go test. Only a test that ran and failed kills a mutant.
func verdict(m Mutant, output string, err error) (detail string, killed bool) {
	switch {
	case strings.Contains(output, "[no tests to run]"):
		return "no test matches " + m.Run, false
	case err == nil:
		return m.Run + " passes in " + m.Dir, false
	case strings.Contains(output, "[build failed]"), strings.Contains(output, "[setup failed]"):
		return "does not compile: " + firstLine(output, ".go:"), false
	}
	for _, failure := range []string{"--- FAIL:", "panic: ", "fatal error: "} {
		if line := firstLine(output, failure); line != "" {
			return line, true
		}
	}
	return "not tested: " + err.Error() + " " + firstLine(output, ""), false
}

// pytest runs the Python test of m with a changed copy of the package.
func (t *Tree) pytest(ctx context.Context, m Mutant, limit time.Duration) (output string, err error) {
	dir, err := os.MkdirTemp("", "redlatch-mutant")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	module, err := t.copyPythonPackage(m, dir)
	if err != nil {
		return "", err
	}
	// The package imports some modules only on use, where an invalid one would fail the test.
	if output, err := t.python(ctx, dir, "-c", "import "+module); err != nil {
		return output, fmt.Errorf("cannot import %s: %w", module, err)
	}
	timeout := fmt.Sprintf("--timeout=%g", limit.Seconds())
	return t.python(ctx, dir, "-m", "pytest", "--quiet", "--exitfirst", "--tb=no", timeout, t.path(pythonTestDir+"/"+m.Pytest))
}

// copyPythonPackage copies the package to dir and applies m. It returns the changed module's name.
func (t *Tree) copyPythonPackage(m Mutant, dir string) (module string, err error) {
	changed, err := t.mutate(m)
	if err != nil {
		return "", err
	}
	source := t.path(pythonSourceDir)
	file, err := filepath.Rel(source, t.path(m.File))
	if err != nil {
		return "", err
	}
	if err := os.CopyFS(dir, os.DirFS(source)); err != nil {
		return "", err
	}
	if err := os.WriteFile(filepath.Join(dir, file), []byte(changed), 0o600); err != nil {
		return "", err
	}
	return strings.ReplaceAll(strings.TrimSuffix(file, ".py"), string(filepath.Separator), "."), nil
}

// python runs the interpreter of the development environment with the package in dir.
func (t *Tree) python(ctx context.Context, dir string, args ...string) (output string, err error) {
	cmd := exec.CommandContext(ctx, t.path(".ci/python"), append([]string{"run"}, args...)...)
	// pytest cuts the summary of a failure at the width of the terminal.
	cmd.Env = append(os.Environ(), "PYTHONPATH="+dir, "PYTHONDONTWRITEBYTECODE=1", "COLUMNS=300")
	cmd.WaitDelay = 10 * time.Second
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// pytestVerdict interprets the result of pytest. Only a test that ran and failed kills a mutant.
// pytest reports a failure to collect a test or to prepare its fixtures as ERROR instead of FAILED.
func pytestVerdict(m Mutant, output string, err error) (detail string, killed bool) {
	failure := firstLine(output, "FAILED tests/"+m.Pytest)
	switch {
	case err == nil:
		return m.Pytest + " passes", false
	case failure == "":
		return "not tested: " + err.Error() + " " + lastLine(output), false
	case strings.Contains(failure, " - NameError"):
		return "uses an undefined name: " + failure, false
	default:
		return failure, true
	}
}

func lastLine(output string) string {
	output = strings.TrimSpace(output)
	return output[strings.LastIndex(output, "\n")+1:]
}

func firstLine(output, with string) string {
	for line := range strings.Lines(output) {
		if strings.Contains(line, with) {
			return strings.TrimSpace(line)
		}
	}
	return ""
}
