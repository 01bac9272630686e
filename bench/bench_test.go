//go:build unix

package main

import (
	"context"
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func TestMain(m *testing.M) {
	runIfChild()
	defer removeCommand()
	m.Run()
}

func TestEveryLibraryExcludes(t *testing.T) {
	server := servertest.Redis(t, servertest.RedisConfig{})
	for _, lib := range libraries {
		if !lib.waits {
			continue
		}
		t.Run(lib.name, func(t *testing.T) {
			l := load{workers: 4, name: "contended", hold: time.Millisecond, once: true}
			for range 2 {
				one, err := lib.open(server.Addr())
				if err != nil {
					t.Fatal(err)
				}
				defer one.Close()
				l.lockers = append(l.lockers, one)
			}
			s, err := l.run(0)
			if err != nil {
				t.Fatal(err)
			}
			if s.all() == 0 {
				t.Errorf("no lock was acquired: %v", s.err())
			}
		})
	}
}

// open is a lock that excludes nothing.
type open struct{}

func (open) Lock(context.Context, string) (func() error, error) {
	return func() error { return nil }, nil
}
func (open) Close() {}

func TestAnOverlapIsAnError(t *testing.T) {
	all := load{lockers: []locker{open{}}, workers: 100, name: "contended", hold: 200 * time.Millisecond, once: true}
	if _, err := all.run(0); !errors.Is(err, errOverlap) {
		t.Errorf("a lock that excludes nothing: %v", err)
	}
}

func TestPublishReplacesOnlyMeasuredTables(t *testing.T) {
	root := t.TempDir()
	page := filepath.Join(root, manualFile)
	if err := os.Mkdir(filepath.Dir(page), 0o755); err != nil {
		t.Fatal(err)
	}
	r := report{Machine: "2 CPUs", Scenarios: []comparison{
		{Name: "python-memory", Clients: []clientResult{{Client: "a client", Ratio: 1, Figures: figures{agentPSS: 7 << 20}}}},
	}}
	if err := os.WriteFile(page, []byte("no markers"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := r.publish(root); err == nil {
		t.Error("a page without markers was accepted")
	}
	rest := endMarker + beginMarker("python") + "not measured\n" + endMarker
	if err := os.WriteFile(page, []byte("intro\n"+beginMarker("python-memory")+"stale\n"+rest), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := r.publish(root); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	text := string(data)
	if !strings.HasPrefix(text, "intro\n") || !strings.HasSuffix(text, rest) || strings.Contains(text, "stale") || !strings.Contains(text, "7.0 MiB") {
		t.Errorf("unexpected page:\n%s", text)
	}
}

func TestPageOmitsReleases(t *testing.T) {
	r := report{Scenarios: []comparison{{Name: "s", Clients: []clientResult{{Client: ours}, {Client: lastRelease}}}}}
	if rows := r.rows([]column{{"locks/s", "s", rate}}); len(rows) != 2 || rows[1][0] != ours {
		t.Errorf("rows = %q, want the heading and %s", rows, ours)
	}
}

func TestPageMergesAdjacentColumnsWithTheSameHeading(t *testing.T) {
	r := report{Scenarios: []comparison{
		{Name: "a", Clients: []clientResult{{Client: "first", Figures: figures{rate: 1, loads: 2}}}},
		{Name: "b", Clients: []clientResult{{Client: "second", Figures: figures{rate: 3}}}},
	}}
	got := r.rows([]column{{"rate", "a", rate}, {"rate", "b", rate}, {"loads", "a", loads}, {"rate", "b", rate}})
	want := [][]string{{"", "rate", "loads", "rate"}, {"first", "1", "2", ""}, {"second", "3", "", "3"}}
	if !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("rows = %q, want %q", got, want)
	}
}

func TestPageShowsOnlyMeasuredFigures(t *testing.T) {
	measured := make(map[string][]metric)
	for _, s := range catalog() {
		measured[s.name] = s.columns
	}
	for _, table := range pageTables {
		for _, c := range table.columns {
			if !slices.Contains(measured[c.scenario], c.metric) {
				t.Errorf("table %s: scenario %s does not measure %q", table.name, c.scenario, c.metric)
			}
		}
	}
}

func TestArithmetic(t *testing.T) {
	r := result{rounds: map[string][]figures{
		ours:      {{rate: 30}, {rate: 10}, {rate: 100}},
		raw:       {{rate: 10}, {rate: 10}, {rate: 50}},
		redisLock: {{rate: 15}, {rate: 5}, {rate: 5}},
	}}
	ratio := func(others ...string) float64 {
		v, _ := r.ratio(ours, rate, others...)
		return v
	}
	value, _ := r.value(ours, rate)
	for _, test := range []struct {
		name      string
		got, want float64
	}{
		{"the median of an odd number", value, 30},
		{"the median of an even number", median([]float64{4, 1, 3, 2}), 2.5},
		{"the median of the rounds' ratios: 3, 1, 2", ratio(raw), 2},
		{"the ratio to the best of each round: 2, 1, 2", ratio(raw, redisLock), 2},
		{"failures of the worst round", failed.over([]float64{0, 2, 0}), 2},
		{"equal shares", jain([]int{5, 5, 5, 5}), 1},
		{"one of four workers has every acquisition", jain([]int{0, 8, 0, 0}), 0.25},
		{"one has twice as much as the other", jain([]int{1, 2}), 0.9},
		{"the longest wait", percentile([]time.Duration{3, 1, 2}, 1), 3},
	} {
		if math.Abs(test.got-test.want) > 1e-9 {
			t.Errorf("%s: %v, want %v", test.name, test.got, test.want)
		}
	}
	for _, test := range []struct {
		goal goal
		want bool
	}{
		{goal{metric: rate, than: []string{raw}, atLeast: 2}, true},
		{goal{metric: rate, than: []string{raw}, atLeast: 2.1}, false},
		{goal{metric: rate, than: []string{raw}, atMost: 1.9}, false},
		{goal{metric: rate, atMost: 30}, true},
		{goal{metric: idleP50, atMost: 30}, false}, // there is no figure
	} {
		if _, got := test.goal.reached(r); got != test.want {
			t.Errorf("goal %v: reached %v, want %v", test.goal, got, test.want)
		}
	}
}
