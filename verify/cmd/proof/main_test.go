//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/verify/torture"
)

func names(proofs []proof) (all []string) {
	for _, p := range proofs {
		all = append(all, p.name)
	}
	slices.Sort(all)
	return all
}

func TestSetsCoverEveryTopologyAndPackageOnce(t *testing.T) {
	t.Chdir("../../..")
	regular, err1 := regularProofs()
	prerelease, err2 := prereleaseProofs()
	tests, err3 := longTests()
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	for _, topology := range torture.Topologies() {
		if !slices.ContainsFunc(regular, func(p proof) bool { return p.name == "torture/"+topology && !p.concurrent }) {
			t.Errorf("no regular proof runs %s alone", topology)
		}
	}
	all := names(slices.Concat(regular, prerelease))
	for _, dir := range slices.Concat(slices.Collect(maps.Keys(tests)), alone, slowest, prereleaseOnly) {
		if !slices.Contains(all, "tests/"+dir) {
			t.Errorf("no proof runs the long tests of %s", dir)
		}
	}
	if len(slices.Compact(slices.Clone(all))) != len(all) {
		t.Errorf("a proof is listed twice in %q", all)
	}
}

func TestOnlyConcurrentProofsOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var proofs []proof
		for _, concurrent := range []bool{false, true, true, true, true, false, true} {
			proofs = append(proofs, proof{concurrent: concurrent})
		}
		began := time.Now()
		var starts []time.Duration
		for _, r := range runAll(t.Context(), proofs, func(proof) result {
			start := time.Since(began)
			time.Sleep(time.Nanosecond)
			return result{took: start}
		}) {
			starts = append(starts, r.took)
		}
		if want := []time.Duration{0, 1, 1, 1, 2, 3, 4}; !slices.Equal(starts, want) {
			t.Errorf("proofs started at %v, want %v", starts, want)
		}
	})
}

func TestShardsCoverEveryProofOnce(t *testing.T) {
	t.Chdir("../../..")
	all, err := regularProofs()
	if err != nil {
		t.Fatal(err)
	}
	for n := 1; n <= 7; n++ {
		var union []proof
		for i := 1; i <= n; i++ {
			some, err := shard(all, fmt.Sprintf("%d/%d", i, n))
			if err != nil {
				t.Fatal(err)
			}
			union = append(union, some...)
		}
		if got, want := names(union), slices.Compact(names(all)); !slices.Equal(got, want) {
			t.Errorf("%d shards contain %q, want %q", n, got, want)
		}
	}
	for _, part := range []string{"", "2", "0/2", "3/2", "1/2x"} {
		if _, err := shard(all, part); err == nil {
			t.Errorf("shard %q was accepted", part)
		}
	}
}

func TestOnlyTestsThatRanAndPassedAreOK(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	failed := errors.New("exit status 1")
	for _, tc := range []struct {
		output string
		err    error
		code   int
	}{
		{"--- PASS: TestA (0.00s)\nok  \ta\n", nil, 0},
		{"", nil, 2},
		{"?   \ta\t[no test files]\n", nil, 2},
		{"--- PASS: TestA (0.00s)\nok  \ta\nok  \tb\t[no tests to run]\n", nil, 2},
		{"--- PASS: TestA (0.00s)\n    --- SKIP: TestA/b (0.00s)\n", nil, 2},
		{"FAIL\ta [build failed]\n", failed, 2},
		{"--- PASS: TestA (0.00s)\n--- FAIL: TestB (0.00s)\n", failed, 1},
		{"panic: test timed out\n", failed, 1},
	} {
		r := fixed("p", "", inputs{}, func(context.Context) outcome { return testOutcome(tc.output, tc.err) }).within(t.Context(), time.Second, 1)
		if _, code := summarize([]result{r}, "regular", 1, 1); code != tc.code || strings.Contains(r.String(), " ok: ") != (code == 0) {
			t.Errorf("output %q: exit code %d, want %d: %v", tc.output, code, tc.code, r)
		}
	}
}

func TestTableIsPrintedWhetherOrNotItsTestPasses(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	for verdict, err := range map[string]error{"PASS": nil, "FAIL": errors.New("exit status 1")} {
		output := "=== RUN   TestA\n| event | wrong |\n| none | 0 |\n--- " + verdict + ": TestA (0.00s)\n"
		r := result{outcome: testOutcome(output, err)}
		if !strings.Contains(r.String(), "\n    | event | wrong |\n    | none | 0 |") {
			t.Errorf("%s: the table is missing from %q", verdict, r)
		}
	}
}

func TestPartialRunStatesItsCoverage(t *testing.T) {
	passing := fixed("p", "", inputs{}, func(context.Context) outcome { return outcome{count: 3, unit: "mutants"} })
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	done, interrupted := passing.within(t.Context(), 0, 0), passing.within(canceled, 0, 0)
	for _, tc := range []struct {
		results     []result
		chosen, all int
		prefix      string
		code        int
	}{
		{[]result{done, done}, 2, 2, "complete: 2 of 2 regular ", 0},
		{[]result{done, done}, 2, 5, "partial: 2 of 5 ", 0},
		{[]result{done, interrupted}, 2, 2, "partial: 1 of 2 ", 2},
		{[]result{done}, 2, 2, "partial: 1 of 2 ", 2},
	} {
		if line, code := summarize(tc.results, "regular", tc.chosen, tc.all); !strings.HasPrefix(line, tc.prefix) || code != tc.code {
			t.Errorf("summarize = %q, %d; want %q, %d", line, code, tc.prefix, tc.code)
		}
	}
}

func TestReleaseSearchesForAtLeastItsBudget(t *testing.T) {
	for _, tc := range []struct {
		requested time.Duration
		isRelease bool
		want      time.Duration // 0 for an error
	}{
		{0, false, defaultBudget},
		{time.Minute, false, time.Minute},
		{0, true, releaseBudget},
		{2 * releaseBudget, true, 2 * releaseBudget},
		{defaultBudget, true, 0},
	} {
		if got, err := searchTime(tc.requested, tc.isRelease); got != tc.want || (err != nil) != (tc.want == 0) {
			t.Errorf("searchTime(%v, %t) = %v, %v; want %v", tc.requested, tc.isRelease, got, err, tc.want)
		}
	}
}
