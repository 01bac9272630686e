//go:build unix

package main

import (
	"time"

	"github.com/redlatch/redlatch"
)

const exclusive = "one at a time"

// shared compares an exclusive lock with a semaphore and a read lock.
func shared(goroutines int) scenario {
	return scenario{columns: withCost(rate), base: exclusive, open: func(s server) (all []contender, err error) {
		for _, mode := range []struct {
			name     string
			options  redlatch.Options
			capacity int
		}{
			{exclusive, redlatch.Options{}, 1},
			{"semaphore of 10", redlatch.Options{Slots: 10}, 10},
			{"readers", redlatch.Options{Shared: true}, goroutines},
		} {
			lib := library{name: mode.name, open: func(addr string) (locker, error) { return openWith(addr, mode.options) }}
			l := load{name: mode.name, workers: goroutines, capacity: int32(mode.capacity), hold: time.Millisecond}
			more, err := each([]library{lib}, 1, l)(s)
			if err != nil {
				return nil, err
			}
			all = append(all, more...)
		}
		return all, nil
	}}
}
