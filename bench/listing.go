//go:build unix

package main

import (
	"strconv"
	"strings"
	"time"
)

// listing measures "redlatch ls --older-than" while another process holds and renews n locks. A
// lock that is missing from the output counts as a failure.
func listing(kinds []storeKind, sizes []int) scenario {
	return scenario{columns: []metric{duration, failed}, base: sized(kinds[0], sizes[0]), maxRounds: 1, open: func(s server) ([]contender, error) {
		redlatch, err := buildCommand()
		if err != nil {
			return nil, err
		}
		return atEachSize(kinds, sizes, func(d deployment, l *redlatchLocker, n int) (figures, error) {
			if _, err := acquireAll(l.locks, n); err != nil {
				return figures{failed: float64(n)}, err
			}
			time.Sleep(2 * time.Second) // Every lock must be older than the filter.
			start := time.Now()
			out, err := redlatch.run(d.url, "ls", "--older-than", "1s", "--limit", strconv.Itoa(n), "-o", "name")
			return figures{duration: float64(time.Since(start)), failed: float64(n - strings.Count(out, "\n"))}, err
		}), nil
	}}
}
