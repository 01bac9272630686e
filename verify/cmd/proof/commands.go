//go:build unix

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

func goTool(ctx context.Context, args ...string) (output string, err error) {
	return goToolWith(ctx, nil, args...)
}

// goToolWith runs go in the repository root with extra environment variables. When ctx ends, it
// interrupts and then kills the process group.
func goToolWith(ctx context.Context, variables []string, args ...string) (output string, err error) {
	where, err := exec.Command("go", "env", "GOWORK").Output()
	if err != nil {
		return "", err
	}
	work := strings.TrimSpace(string(where))
	if work == "" || work == "off" {
		return "", errors.New("no go.work: run it inside the repository")
	}
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir, cmd.Env = filepath.Dir(work), append(os.Environ(), variables...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	cmd.WaitDelay = 10 * time.Second
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	err = cmd.Run()
	if ctx.Err() != nil && cmd.Process != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // processes that ignored the interrupt
	}
	if err == nil && strings.Contains(out.String(), "[no tests to run]") {
		err = errors.New("the pattern matches no test")
	}
	return out.String(), err
}

// failure returns an excerpt of go test output, starting at the first failure.
func failure(output string) string {
	const most = 3000
	if at := strings.Index(output, "--- FAIL"); at >= 0 {
		output = output[at:]
	}
	return output[:min(len(output), most)]
}

// failed reports whether tests ran and failed.
func failed(output string, err error) bool {
	return err != nil && strings.Contains(output, "--- FAIL") || strings.Contains(output, "DATA RACE") || strings.Contains(output, "panic: ")
}

func differential(ctx context.Context, budget time.Duration, _ uint64) outcome {
	sequences := 200
	completed := 0
	for end := time.Now().Add(budget); ctx.Err() == nil; sequences *= 4 {
		began := time.Now()
		args := []string{"test", "-count=1", "-timeout=0", "./redisstore", "-run=^TestTheScriptsAreTheModel$", fmt.Sprintf("-sequences=%d", sequences)}
		output, err := goTool(ctx, args...)
		switch {
		case ctx.Err() != nil:
		case err != nil && strings.Contains(output, "--- FAIL"):
			return outcome{coverage: fmt.Sprintf("%d sequences", sequences), findings: []finding{{failure(output), "go " + strings.Join(args, " ")}}}
		case err != nil:
			return outcome{err: fmt.Errorf("%w: %s", err, failure(output))}
		default:
			completed = sequences
		}
		if 4*time.Since(began) > time.Until(end) { // the next round takes about four times as long
			break
		}
	}
	return outcome{coverage: fmt.Sprintf("%d sequences", completed)}
}

// A suite selects the long tests of one package.
type suite struct{ dir, run string }

var testName = regexp.MustCompile(`(?m)^func (Test\w+)\(`)

// suites finds the proof and conformance tests. If a proof file only lengthens the regular tests,
// all are selected. Simulations have separate proofs.
func suites(root string) ([]suite, error) {
	tests := make(map[string][]string)
	err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if filepath.Base(path) == ".venv" { // the Python tests may be creating it
			return filepath.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		dir, err := filepath.Rel(root, filepath.Dir(path))
		if err != nil || strings.HasPrefix(dir, "verify/sim") {
			return err
		}
		for _, found := range testName.FindAllStringSubmatch(string(text), -1) {
			if strings.HasSuffix(path, "_proof_test.go") || strings.HasPrefix(found[1], "TestConformance") {
				tests[dir] = append(tests[dir], found[1])
			}
		}
		if strings.HasSuffix(path, "_proof_test.go") && !testName.Match(text) {
			tests[dir] = append(tests[dir], "Test.*")
		}
		return nil
	})
	var all []suite
	for _, dir := range slices.Sorted(maps.Keys(tests)) {
		all = append(all, suite{"./" + dir, "^(" + strings.Join(tests[dir], "|") + ")$"})
	}
	return all, err
}

// withoutRace lists packages that measure latency or saturate the machine. The race detector would
// distort their results.
var withoutRace = []string{"./verify/cutoff", "./verify/deadline", "./verify/herd", "./verify/profile", "./verify/redlock", "./verify/torture"}

func tests(ctx context.Context, budget time.Duration, seed uint64) (o outcome) {
	ctx, cancel := context.WithTimeout(ctx, budget)
	defer cancel()
	root, err := goTool(ctx, "env", "GOWORK")
	if err != nil {
		return outcome{err: err}
	}
	all, err := suites(filepath.Dir(strings.TrimSpace(root)))
	if err != nil {
		return outcome{err: err}
	}
	random := rand.New(rand.NewPCG(seed, 0))
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] }) // vary what a short run covers
	done, cut := 0, ""
	for _, s := range all {
		if ctx.Err() != nil {
			break
		}
		args := []string{"test", "-tags=proof", "-count=1", "-timeout=20m", "-run=" + s.run, s.dir}
		if !slices.Contains(withoutRace, s.dir) {
			args = slices.Insert(args, 1, "-race")
		}
		output, err := goTool(ctx, args...)
		switch {
		case ctx.Err() != nil:
			cut = s.dir
		case failed(output, err):
			args[slices.Index(args, "-run="+s.run)] = "-run='" + s.run + "'"
			o.findings = append(o.findings, finding{failure(output), "go " + strings.Join(args, " ")})
			done++
		case err != nil:
			o.err = errors.Join(o.err, fmt.Errorf("%s: %w: %s", s.dir, err, failure(output)))
		default:
			done++
		}
	}
	if done == 0 {
		o.err = errors.Join(o.err, fmt.Errorf("no package finished within %v (interrupted %s): increase -for", budget.Round(time.Second), cut))
	}
	o.coverage = fmt.Sprintf("%d of %d packages", done, len(all))
	if done < len(all) {
		o.coverage += "; time limit reached in " + cut
	}
	return o
}

func mutants(ctx context.Context, budget time.Duration, seed uint64) outcome {
	args := []string{"run", "./verify/cmd/mutants", "-for", budget.String(), "-seed", fmt.Sprint(seed)}
	output, err := goTool(ctx, args...)
	tried := strings.Count(output, "\nkilled ") + strings.Count(output, "\nSURVIVED ")
	if strings.HasPrefix(output, "killed ") || strings.HasPrefix(output, "SURVIVED ") {
		tried++
	}
	o := outcome{coverage: fmt.Sprintf("%d mutants", tried)}
	for line := range strings.Lines(output) {
		if strings.HasPrefix(line, "SURVIVED") {
			name, _, _ := strings.Cut(line[strings.Index(line, "] ")+2:], ": ")
			o.findings = append(o.findings, finding{line, "go run ./verify/cmd/mutants -only '" + regexp.QuoteMeta(name) + "'"})
		}
	}
	if err != nil && ctx.Err() == nil && len(o.findings) == 0 {
		o.err = fmt.Errorf("%w: %s", err, failure(output))
	}
	return o
}
