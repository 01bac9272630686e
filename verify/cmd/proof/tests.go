//go:build unix

package main

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// withoutRace lists packages that measure latency or saturate the machine. The race detector would
// distort their results. verify/records reconnects to ZooKeeper under load, and go-zookeeper v1.0.4
// then has a race on the transaction ID that it sends with its watches.
var withoutRace = []string{"bench", "verify/cutoff", "verify/deadline", "verify/healthy", "verify/profile", "verify/records", "verify/redlock", "verify/released", "verify/torture"}

// testProofs returns one proof for the long tests of each package.
func testProofs() ([]proof, error) {
	tests, err := longTests()
	var all []proof
	for _, dir := range slices.Sorted(maps.Keys(tests)) {
		args := []string{"-tags=proof", "-run=^(" + strings.Join(tests[dir], "|") + ")$", "./" + dir}
		if !slices.Contains(withoutRace, dir) {
			args = slices.Insert(args, 0, "-race")
		}
		all = append(all, fixed("tests/"+dir, "The long tests of ./"+dir, func(ctx context.Context) outcome { return goTest(ctx, "", args...) }))
	}
	return all, err
}

var testName = regexp.MustCompile(`(?m)^func (Test\w+)\(`)

// longTests finds the proof and conformance tests of each directory. If a proof file only lengthens
// the regular tests, all are selected. Simulations have separate proofs.
func longTests() (map[string][]string, error) {
	tests := make(map[string][]string)
	return tests, filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if path == "python" || path == "verify/sim" {
			return filepath.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		dir, long := filepath.Dir(path), strings.HasSuffix(path, "_proof_test.go")
		for _, found := range testName.FindAllStringSubmatch(string(text), -1) {
			if long || strings.HasPrefix(found[1], "TestConformance") {
				tests[dir] = append(tests[dir], found[1])
			}
		}
		if long && !testName.Match(text) {
			tests[dir] = append(tests[dir], "Test.*")
		}
		return err
	})
}

// differential runs ever longer comparisons, as long as the next one fits the budget.
func differential(ctx context.Context, budget time.Duration, _ uint64) outcome {
	end := time.Now().Add(budget)
	for sequences := 200; ; sequences *= 4 {
		began := time.Now()
		o := goTest(ctx, "", "./redisstore", "-run=^TestTheScriptsAreTheModel$", fmt.Sprintf("-sequences=%d", sequences))
		if o.count == 0 || o.err != nil || len(o.findings) > 0 {
			return o
		}
		if 4*time.Since(began) > time.Until(end) {
			return outcome{count: sequences, unit: "sequences"}
		}
	}
}
