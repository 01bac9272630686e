//go:build unix

package main

import (
	_ "embed"
	"time"
)

//go:embed python/names.py
var namesWorker string

// An ownLoad configures a Python process in which each thread or asyncio task has its own lock.
type ownLoad struct {
	Library        string
	Threads, Tasks int    // one of them is 0
	URL            string // if not empty, replaces the Redis server
}

// pythonOwnNames compares the package with redis-py and baselineRelease.
func pythonOwnNames(l ownLoad) scenario {
	open := eachPythonClient(baselineRelease, []string{redisPy}, func(s server, c pythonClient) (roundFunc, error) {
		l.Library = c.library
		children, err := c.runtime.start(s, 1, namesWorker, l)
		return func(d time.Duration) (figures, error) {
			return s.measure(func() (sample, error) {
				workers, err := runRound[[]worker](children, d)
				if err != nil {
					return sample{}, err
				}
				return sample{Workers: workers[0]}, nil
			})
		}, err
	})
	return scenario{columns: withCost(rate), base: redisPy, open: open}
}
