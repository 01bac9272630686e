//go:build unix

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// pythonMemory measures the agents of n workers. It needs Linux's /proc.
func pythonMemory(n int) scenario {
	open := eachPythonClient(nil, func(s server, c pythonClient) (roundFunc, error) {
		children, err := c.runtime.start(s, n, pythonWorker, pythonLoad{Library: c.library})
		return func(d time.Duration) (figures, error) {
			if _, err := runRound[[]timedHold](children, d); err != nil {
				return nil, err
			}
			return withFailure(meanMemory(c.runtime.agent, n))
		}, err
	})
	return scenario{columns: []metric{agentPSS, agentPrivate, agentRSS, failed}, base: ours, open: open}
}

// meanMemory returns the mean memory of the n processes that run c.
func meanMemory(c command, n int) (figures, error) {
	binary, err := os.Stat(string(c))
	if err != nil {
		return figures{}, err
	}
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	mean, found := figures{}, 0
	for _, process := range processes {
		if program, err := os.Stat(filepath.Join(process, "exe")); err != nil || !os.SameFile(program, binary) {
			continue
		}
		rollup, err := os.ReadFile(filepath.Join(process, "smaps_rollup"))
		if err != nil {
			return figures{}, err
		}
		for m, size := range parseRollup(string(rollup)) {
			mean[m] += size / float64(n)
		}
		found++
	}
	if found != n {
		return figures{}, fmt.Errorf("found %d agents in /proc, want %d", found, n)
	}
	return mean, nil
}

// rollupFields maps the fields of smaps_rollup to the metrics that include them.
var rollupFields = map[string]metric{
	"Rss:": agentRSS, "Pss:": agentPSS, "Private_Clean:": agentPrivate, "Private_Dirty:": agentPrivate,
}

// parseRollup returns the sizes in a smaps_rollup file, in bytes.
func parseRollup(rollup string) figures {
	sizes := figures{}
	for line := range strings.Lines(rollup) {
		var field string
		var kib float64
		if _, err := fmt.Sscan(line, &field, &kib); err == nil && rollupFields[field] != "" {
			sizes[rollupFields[field]] += kib * 1024
		}
	}
	return sizes
}
