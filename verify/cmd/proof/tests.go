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

var (
	// alone lists the packages whose tests measure latency or use leases of a few seconds at most.
	alone = []string{"bench", "verify/cutoff", "verify/deadline", "verify/failover", "verify/torture"}

	// slowest lists the packages that start first, so that the others run beside them.
	slowest = []string{"verify/records", "verify/profile", "verify/healthy", "etcdstore", "zkstore", "cmd/redlatch/e2e"}

	// prereleaseOnly lists the packages whose tests build other libraries or earlier releases.
	prereleaseOnly = []string{"bench", "verify/released"}
)

// testProofs returns one proof for the long tests of each package in the regular or the pre-release set.
func testProofs(prerelease bool) ([]proof, error) {
	tests, err := longTests()
	if err != nil {
		return nil, err
	}
	var all []proof
	for _, dir := range slices.Concat(alone, slowest, slices.Sorted(maps.Keys(tests))) {
		names := tests[dir]
		delete(tests, dir)
		if len(names) == 0 || slices.Contains(prereleaseOnly, dir) != prerelease {
			continue
		}
		p := fixed("tests/"+dir, "The long tests of ./"+dir, func(ctx context.Context) outcome {
			return goTest(ctx, "", "-tags=proof", "-run=^("+strings.Join(names, "|")+")$", "./"+dir)
		})
		p.concurrent = !slices.Contains(alone, dir)
		all = append(all, p)
	}
	return all, nil
}

var testName = regexp.MustCompile(`(?m)^func (Test\w+)\(`)

// longTests finds the tests in each directory's proof files. A proof file without tests extends the
// regular ones, and selects them all. Simulations have separate proofs, and .ci/run runs TestReleased*.
func longTests() (map[string][]string, error) {
	if _, err := os.Stat("go.work"); err != nil {
		return nil, fmt.Errorf("%w: run it in the repository root", err)
	}
	tests := make(map[string][]string)
	return tests, filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if path == "python" || path == "verify/sim" {
			return filepath.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, "_proof_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		dir := filepath.Dir(path)
		if !testName.Match(text) {
			tests[dir] = append(tests[dir], "Test.*")
		}
		for _, found := range testName.FindAllStringSubmatch(string(text), -1) {
			if name := found[1]; dir != "verify/released" || !strings.HasPrefix(name, "TestReleased") {
				tests[dir] = append(tests[dir], name)
			}
		}
		return nil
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
