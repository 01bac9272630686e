//go:build unix

package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
)

// script returns a proof that passes if the program exits with 0.
func script(name, description string, in inputs, program string, args ...string) proof {
	return fixed(name, description, in, func(ctx context.Context) outcome {
		o := outcome{count: 1, unit: "command"}
		if output, err := runProgram(ctx, nil, program, args...); err != nil {
			o.findings = []finding{{
				what:    tail(output) + "\n" + err.Error() + ": " + save(output),
				command: strings.Join(append([]string{program}, args...), " "),
			}}
		}
		return o
	})
}

// pytestProofs returns one proof for each Python module that has tests with the marker "proof".
// pytest fails if it selects no test.
func pytestProofs() ([]proof, error) {
	paths, err := filepath.Glob(pythonTestDir + "test_*.py")
	if err != nil {
		return nil, err
	}
	var all []proof
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		if !bytes.Contains(text, []byte("mark.proof")) {
			continue
		}
		module := filepath.Base(path)
		name := "pytest/" + pythonTopic(path)
		args := []string{"test", "-m", "proof", "tests/" + module}
		if module == "test_redis_py_faults.py" {
			args = append(args, "--numprocesses=6") // its many cases mostly wait for leases
		}
		p := script(name, "The long tests of "+path, pythonTests(path), ".ci/python", args...)
		p.concurrent = true
		all = append(all, p)
	}
	return all, nil
}

// pythonTopic returns TOPIC for the path of a module test_TOPIC.py.
func pythonTopic(path string) string {
	return strings.TrimSuffix(strings.TrimPrefix(filepath.Base(path), "test_"), ".py")
}

func rehearsalProof() proof {
	in := distribution.and(installation).and(inputs{files: []string{".ci/rehearse", ".ci/release", ".ci/run", ".ci/versions", ".gitignore"}})
	p := script("rehearsal", "A release in a scratch clone, and upgrades to it with go and pip", in, ".ci/rehearse")
	p.concurrent = true
	return p
}
