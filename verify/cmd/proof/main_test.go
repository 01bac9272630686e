//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/verify/mutants"
)

func names(proofs []proof) (all []string) {
	for _, p := range proofs {
		all = append(all, p.name)
	}
	slices.Sort(all)
	return all
}

func TestShardsCoverEveryProofOnce(t *testing.T) {
	t.Chdir("../../..")
	all, err := proofs()
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"tests/pgstore", "torture/etcd", fmt.Sprintf("-%d", len(mutants.All()))} {
		if !slices.ContainsFunc(all, func(p proof) bool { return strings.HasSuffix(p.name, want) }) {
			t.Errorf("no proof ends with %q", want)
		}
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
		r := fixed("p", "", func(context.Context) outcome { return testOutcome(tc.output, tc.err) }).within(t.Context(), time.Second, 1)
		if _, code := summarize([]result{r}, 1, 1); code != tc.code || strings.Contains(r.String(), " ok: ") != (code == 0) {
			t.Errorf("output %q: exit code %d, want %d: %v", tc.output, code, tc.code, r)
		}
	}
}

func TestPartialRunStatesItsCoverage(t *testing.T) {
	passing := fixed("p", "", func(context.Context) outcome { return outcome{count: 3, unit: "mutants"} })
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	done, interrupted := passing.within(t.Context(), 0, 0), passing.within(canceled, 0, 0)
	for _, tc := range []struct {
		results     []result
		chosen, all int
		prefix      string
		code        int
	}{
		{[]result{done, done}, 2, 2, "complete: 2 of 2 ", 0},
		{[]result{done, done}, 2, 5, "partial: 2 of 5 ", 0},
		{[]result{done, interrupted}, 2, 2, "partial: 1 of 2 ", 2},
		{[]result{done}, 2, 2, "partial: 1 of 2 ", 2},
	} {
		if line, code := summarize(tc.results, tc.chosen, tc.all); !strings.HasPrefix(line, tc.prefix) || code != tc.code {
			t.Errorf("summarize = %q, %d; want %q, %d", line, code, tc.prefix, tc.code)
		}
	}
}
