//go:build unix

package main

import (
	"fmt"
	"runtime"
	"slices"
	"time"
)

// A scenario compares clients in one situation.
type scenario struct {
	name      string // for -only
	title     string
	columns   []metric // the bars show the first column
	base      string   // the client whose ratio is 1
	goals     []goal
	maxRounds int // maximum number of rounds; 0 means no limit
	open      opener
}

// An opener connects the clients of a scenario.
type opener func(server) ([]contender, error)

// A contender is a connected client.
type contender struct {
	client string
	round  roundFunc
}

// A roundFunc measures one client for a time. It returns both figures and an error if some workers failed.
type roundFunc = func(time.Duration) (figures, error)

// A result has the figures of each round of each client.
type result struct {
	scenario
	clients []string // in order
	rounds  map[string][]figures
	errors  map[string]error // the last worker failure of each client
}

// run alternates between the clients, so that other load on the machine affects them equally.
func (s scenario) run(on server, rounds int, d time.Duration) (result, error) {
	var cleanups []func()
	defer func() {
		for _, end := range slices.Backward(cleanups) {
			end()
		}
	}()
	on.cleanups = &cleanups
	contenders, err := s.open(on)
	if err != nil {
		return result{}, fmt.Errorf("%s: %w", s.name, err)
	}
	if s.maxRounds > 0 {
		rounds = min(rounds, s.maxRounds)
	}
	r := result{scenario: s, rounds: make(map[string][]figures), errors: make(map[string]error)}
	for _, c := range contenders {
		r.clients = append(r.clients, c.client)
	}
	for range rounds {
		for _, c := range contenders {
			runtime.GC() // Do not charge a client for its predecessor's garbage.
			f, err := c.round(d)
			if f == nil {
				return result{}, fmt.Errorf("%s: %s: %w", s.name, c.client, err)
			}
			if err != nil {
				r.errors[c.client] = err
			}
			r.rounds[c.client] = append(r.rounds[c.client], f)
		}
	}
	return r, nil
}

// value returns one client's figure, aggregated over all rounds.
func (r result) value(client string, m metric) (float64, bool) {
	var values []float64
	for _, f := range r.rounds[client] {
		if v, ok := f[m]; ok {
			values = append(values, v)
		}
	}
	return m.over(values), len(values) > 0
}

// ratio returns the median, over all rounds, of a client's figure divided by the highest of the
// others in that round.
func (r result) ratio(client string, m metric, others ...string) (float64, bool) {
	var ratios []float64
	for i, f := range r.rounds[client] {
		best := 0.0
		for _, other := range others {
			if rounds := r.rounds[other]; i < len(rounds) {
				best = max(best, rounds[i][m])
			}
		}
		if v, ok := f[m]; ok && best > 0 {
			ratios = append(ratios, v/best)
		}
	}
	if len(ratios) == 0 {
		return 0, false
	}
	return median(ratios), true
}
