//go:build unix

package main

import (
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

const (
	neverPaused = "no pauses"
	otherPaused = "another job is paused"
)

// pauseCheck counts the requests to Redis with which "redlatch run" reads the pause table.
func pauseCheck() scenario {
	return scenario{columns: []metric{storeCalls, failed}, base: neverPaused, maxRounds: 1, open: func(s server) ([]contender, error) {
		redlatch, err := buildCommand()
		if err != nil {
			return nil, err
		}
		t, end := servertest.Alone()
		s.atEnd(end)
		proxy := relay.Start(t, servertest.Redis(t, servertest.RedisConfig{}).Addr())
		var calls atomic.Int64
		proxy.Hold(func(args []string) bool { // sees every request and holds none
			if slices.ContainsFunc(args, func(arg string) bool { return strings.Contains(arg, "~redlatch/") }) {
				calls.Add(1)
			}
			return false
		})
		url := "redis://" + proxy.Addr()
		round := func(namespace string) func(time.Duration) (figures, error) {
			return func(time.Duration) (figures, error) {
				calls.Store(0)
				_, err := redlatch.run(url, "run", "--namespace", namespace, "team/nightly/report", "--", "true")
				return withFailure(figures{storeCalls: float64(calls.Load())}, err)
			}
		}
		_, err = redlatch.run(url, "pause", "--namespace", "paused", "--for", "1h", "other/") // also loads the scripts
		return []contender{{neverPaused, round("unused")}, {otherPaused, round("paused")}}, err
	}}
}

// historyCost compares "redlatch run -- true" with and without --history, for a job that already has
// the given number of recorded runs.
func historyCost(kinds []storeKind, recorded int) scenario {
	return scenario{columns: []metric{duration, historyRatio, failed}, base: kinds[0].name, open: func(s server) (all []contender, err error) {
		redlatch, err := buildCommand()
		if err != nil {
			return nil, err
		}
		t, end := servertest.Alone()
		s.atEnd(end)
		for _, kind := range kinds {
			url := kind.start(t).url
			for range recorded {
				if _, err := timeRun(redlatch, url, "--history"); err != nil {
					return nil, err
				}
			}
			all = append(all, contender{kind.name, func(d time.Duration) (figures, error) { return withFailure(compareRuns(redlatch, url, d)) }})
		}
		return all, nil
	}}
}

// compareRuns alternates between runs without and with history for d.
func compareRuns(redlatch command, url string, d time.Duration) (figures, error) {
	var times, ratios []float64
	for start := time.Now(); len(times) == 0 || time.Since(start) < d; {
		without, err := timeRun(redlatch, url, "--history=false")
		if err != nil {
			return figures{}, err
		}
		with, err := timeRun(redlatch, url, "--history")
		if err != nil {
			return figures{}, err
		}
		times, ratios = append(times, without), append(ratios, with/without)
	}
	return figures{duration: median(times), historyRatio: median(ratios)}, nil
}

// timeRun returns the duration of one run, in nanoseconds.
func timeRun(redlatch command, url, flag string) (float64, error) {
	start := time.Now()
	_, err := redlatch.run(url, "run", flag, "nightly/report", "--", "true")
	return float64(time.Since(start)), err
}

// withFailure counts err in a round's figures.
func withFailure(f figures, err error) (figures, error) {
	f[failed] = 0
	if err != nil {
		f[failed] = 1
	}
	return f, err
}

// historyGoals limits the cost of history to 25 % on each store.
func historyGoals(kinds []storeKind) (goals []goal) {
	for _, kind := range kinds {
		goals = append(goals, goal{client: kind.name, metric: historyRatio, atMost: 1.25})
	}
	return goals
}
