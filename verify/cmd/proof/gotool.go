//go:build unix

package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"time"
)

// runProgram runs a program with extra environment variables. When ctx ends, it interrupts and then
// kills the process group.
func runProgram(ctx context.Context, variables []string, program string, args ...string) (output string, err error) {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), variables...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	cmd.WaitDelay = 10 * time.Second
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	err = cmd.Run()
	if ctx.Err() != nil && cmd.Process != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // processes that ignored the interrupt
	}
	return out.String(), err
}

// firstInPath returns the variables that make programs in dir precede all others.
func firstInPath(dir string) []string {
	return []string{"PATH=" + dir + string(os.PathListSeparator) + os.Getenv("PATH")}
}

// goTest runs go test with extra environment variables.
func goTest(ctx context.Context, variables []string, args ...string) outcome {
	output, err := runProgram(ctx, variables, "go", append([]string{"test", "-v", "-vet=off", "-count=1", "-timeout=1h"}, args...)...)
	return testOutcome(output, err)
}

var (
	passedTest = regexp.MustCompile(`(?m)^\s*--- PASS: `)
	notRun     = regexp.MustCompile(`(?m)^.*(--- SKIP: |\[no tests to run\]|\[no test files\]).*$`)
	tableRow   = regexp.MustCompile(`(?m)^\|.*\|$`)
	failure    = regexp.MustCompile(`(?m)^\s*(--- FAIL: |WARNING: DATA RACE|panic: |fatal error: ).*$`)
)

// testOutcome interprets the result of go test -v. The output of a failed run is saved, because
// parallel tests interleave their messages and a rare failure may not recur.
func testOutcome(output string, err error) outcome {
	o := outcome{count: len(passedTest.FindAllString(output, -1)), unit: "tests", table: tableRow.FindAllString(output, -1)}
	switch failures := failure.FindAllString(output, 10); {
	case err != nil && len(failures) > 0:
		o.findings = []finding{{what: strings.Join(failures, "\n") + "\n" + save(output)}}
	case err != nil:
		o.err = fmt.Errorf("%w: %s", err, tail(output))
	case notRun.MatchString(output):
		o.err = fmt.Errorf("tests did not run: %s", strings.TrimSpace(notRun.FindString(output)))
	}
	return o
}

// save writes output to a temporary file, and returns a message that names it.
func save(output string) string {
	file, err := os.CreateTemp("", "redlatch-proof-*.log")
	if err != nil {
		return tail(output)
	}
	defer file.Close()
	if _, err := file.WriteString(output); err != nil {
		return tail(output)
	}
	return "the output is in " + file.Name()
}

func tail(output string) string { return output[max(0, len(output)-2000):] }
