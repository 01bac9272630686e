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
	Threads, Tasks int  // one of them is 0
	Cached         bool // call a cached function instead of acquiring a lock
}

// pythonOwnNames compares the package with redis-py and lastRelease.
func pythonOwnNames(l ownLoad) scenario {
	return scenario{columns: withCost(rate), base: redisPy, open: eachPythonClient([]string{redisPy}, l.start)}
}

// pythonHit compares a hit of a cached function with one of dogpile.cache.
func pythonHit() scenario {
	return scenario{columns: withCost(rate), base: dogpile, open: func(s server) (all []contender, err error) {
		p, err := currentPython()
		if err != nil {
			return nil, err
		}
		for _, library := range []string{ours, dogpile} {
			round, err := ownLoad{Threads: 1, Cached: true}.start(s, pythonClient{library: library, runtime: p})
			if err != nil {
				return nil, err
			}
			all = append(all, contender{library, round})
		}
		return all, nil
	}}
}

func (l ownLoad) start(s server, c pythonClient) (roundFunc, error) {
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
}
