//go:build unix

package main

import "time"

// contended measures one lock that the goroutines of a process acquire and immediately release.
func contended(goroutines int) scenario {
	return scenario{columns: withCost(rate), base: ours, open: each(waiting(), 1, load{name: "one", workers: goroutines})}
}

// handoffLatency measures how long a contended lock is idle between two holders.
func handoffLatency(clients, goroutines int) scenario {
	l := load{name: "one", workers: goroutines, hold: time.Millisecond}
	return scenario{columns: withCost(idleP50, idleP99, rate), base: rueidisLck, open: each(waiting(), clients, l)}
}

// intermittent measures a lock that clients request 20 ms after their previous release, so that
// the queue repeatedly forms and drains.
func intermittent(clients int) scenario {
	l := load{name: "one", workers: 1, hold: time.Millisecond, pause: 20 * time.Millisecond}
	return scenario{columns: withCost(rate), base: rueidisLck, open: each(waiting(), clients, l)}
}

// waiting returns the libraries that can wait for a lock.
func waiting() (all []library) {
	for _, lib := range libraries {
		if lib.waits {
			all = append(all, lib)
		}
	}
	return all
}
