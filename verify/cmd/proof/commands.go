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

func goTool(ctx context.Context, args ...string) (said string, err error) {
	return goToolWith(ctx, nil, args...)
}

// goToolWith runs go in the root of the repository, with these variables besides. When ctx ends, it and all that it has started are
// interrupted, and killed if that does not end them.
func goToolWith(ctx context.Context, variables []string, args ...string) (said string, err error) {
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
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // what has not heard of it
	}
	return out.String(), err
}

// failure is what `go test` says of what failed, without the rest.
func failure(said string) string {
	const most = 3000
	if at := strings.Index(said, "--- FAIL"); at >= 0 {
		said = said[at:]
	}
	return said[:min(len(said), most)]
}

// failed reports whether tests ran and found a fault.
func failed(said string, err error) bool {
	return err != nil && strings.Contains(said, "--- FAIL") || strings.Contains(said, "DATA RACE") || strings.Contains(said, "panic: ")
}

func duel(ctx context.Context, lasts time.Duration, _ uint64) outcome {
	sequences := 200
	played := 0
	for end := time.Now().Add(lasts); ctx.Err() == nil; sequences *= 4 {
		began := time.Now()
		args := []string{"test", "-count=1", "-timeout=0", "./redisstore", "-run=^TestTheScriptsAreTheModel$", fmt.Sprintf("-sequences=%d", sequences)}
		said, err := goTool(ctx, args...)
		switch {
		case ctx.Err() != nil:
		case err != nil && strings.Contains(said, "--- FAIL"):
			return outcome{much: fmt.Sprintf("%d sequences", sequences), findings: []finding{{failure(said), "go " + strings.Join(args, " ")}}}
		case err != nil:
			return outcome{err: fmt.Errorf("%w: %s", err, failure(said))}
		default:
			played = sequences
		}
		if 4*time.Since(began) > time.Until(end) { // the next one takes about so long
			break
		}
	}
	return outcome{much: fmt.Sprintf("%d sequences", played)}
}

// suite are a package's tests that are built with -tags proof.
type suite struct{ dir, run string }

var testName = regexp.MustCompile(`(?m)^func (Test\w+)\(`)

// suites finds them. Where the tag only makes the usual tests longer, it is all of them; the games have proofs of their own.
func suites(root string) ([]suite, error) {
	tests := make(map[string][]string)
	err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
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

// unraced measure how soon something happens, or fill the machine by themselves: the race detector would be what they find.
var unraced = []string{"./verify/cutoff", "./verify/deadline", "./verify/herd", "./verify/profile", "./verify/redlock", "./verify/torture"}

func tests(ctx context.Context, lasts time.Duration, seed uint64) (o outcome) {
	ctx, cancel := context.WithTimeout(ctx, lasts)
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
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] }) // a short run has others each time
	done, cut := 0, ""
	for _, s := range all {
		if ctx.Err() != nil {
			break
		}
		args := []string{"test", "-tags=proof", "-count=1", "-timeout=20m", "-run=" + s.run, s.dir}
		if !slices.Contains(unraced, s.dir) {
			args = slices.Insert(args, 1, "-race")
		}
		said, err := goTool(ctx, args...)
		switch {
		case ctx.Err() != nil:
			cut = s.dir
		case failed(said, err):
			args[slices.Index(args, "-run="+s.run)] = "-run='" + s.run + "'"
			o.findings = append(o.findings, finding{failure(said), "go " + strings.Join(args, " ")})
			done++
		case err != nil:
			o.err = errors.Join(o.err, fmt.Errorf("%s: %w: %s", s.dir, err, failure(said)))
		default:
			done++
		}
	}
	if done == 0 {
		o.err = errors.Join(o.err, fmt.Errorf("no package was done in %v, not even %s: give it more time", lasts.Round(time.Second), cut))
	}
	o.much = fmt.Sprintf("those of %d packages", done)
	if done < len(all) {
		o.much += fmt.Sprintf(" of %d; then the time was over, in %s", len(all), cut)
	}
	return o
}

func mutants(ctx context.Context, lasts time.Duration, seed uint64) outcome {
	args := []string{"run", "./verify/cmd/mutants", "-for", lasts.String(), "-seed", fmt.Sprint(seed)}
	said, err := goTool(ctx, args...)
	tried := strings.Count(said, "\nkilled ") + strings.Count(said, "\nSURVIVED ")
	if strings.HasPrefix(said, "killed ") || strings.HasPrefix(said, "SURVIVED ") {
		tried++
	}
	o := outcome{much: fmt.Sprintf("%d protections", tried)}
	for line := range strings.Lines(said) {
		if strings.HasPrefix(line, "SURVIVED") {
			name, _, _ := strings.Cut(line[strings.Index(line, "] ")+2:], ": ")
			o.findings = append(o.findings, finding{line, "go run ./verify/cmd/mutants -only '" + regexp.QuoteMeta(name) + "'"})
		}
	}
	if err != nil && ctx.Err() == nil && len(o.findings) == 0 {
		o.err = fmt.Errorf("%w: %s", err, failure(said))
	}
	return o
}
