//go:build unix

package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"
)

const (
	sustainedMinutes = 10

	// samplesPerMinute is enough to find the peak between two sweeps.
	samplesPerMinute = 6
)

// sustainedInSQL runs at full speed, beside a lock with a short TTL in the same Locker. A test can
// shorten the minute.
func sustainedInSQL(start sqlStarter, minute time.Duration) scenario {
	l := sqlLoad{Clients: 1, Goroutines: 256, Pool: sqlPool, Idle: 1, IdleTTL: 5 * time.Second}
	columns := []metric{rate, rateKept, stored, tableGrowth, failed}
	return scenario{columns: columns, base: ours, maxRounds: 1, onRequest: true, open: func(s server) ([]contender, error) {
		db := s.startSQL(start, 0)
		round, err := l.start(s, ours, db.newSchema("client"))
		return []contender{{ours, func(time.Duration) (figures, error) { return sustain(db, round, minute) }}}, err
	}}
}

func sustain(db sqlServer, round roundFunc, minute time.Duration) (figures, error) {
	var rates, peakRows [sustainedMinutes]float64
	var failures float64
	for m := range sustainedMinutes {
		for range samplesPerMinute {
			counted := make(chan string, 1) // during the round, so that sweeps get no idle time
			go func() { counted <- db.query("SELECT count(*) FROM client.redlatch_locks") }()
			f, err := round(minute / samplesPerMinute)
			count := <-counted
			if err != nil {
				return nil, err
			}
			rows, err := strconv.ParseFloat(count, 64)
			if err != nil {
				return nil, err
			}
			rates[m] += f[rate] / samplesPerMinute
			peakRows[m], failures = max(peakRows[m], rows), max(failures, f[failed])
		}
		fmt.Fprintf(os.Stderr, "minute %d: %.0f locks/s, up to %.0f rows, %.0f failed\n", m+1, rates[m], peakRows[m], failures)
	}
	const half = sustainedMinutes / 2
	return figures{
		rate:        median(rates[:]),
		rateKept:    rates[sustainedMinutes-1] / rates[1],
		stored:      slices.Max(peakRows[:]),
		tableGrowth: slices.Max(peakRows[half:]) / slices.Max(peakRows[:half]),
		failed:      failures,
	}, nil
}
