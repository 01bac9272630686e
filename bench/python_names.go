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
	Threads, Tasks int        // one of them is 0
	Names          int        // if not 0, acquire this many locks together
	Cache          *cacheLoad // if not nil, call a cached function instead of acquiring a lock
}

// A cacheLoad describes the calls of a cached function.
type cacheLoad struct {
	Miss  bool // each call has a new argument
	Stale bool
	Items int // the value is a list of this length, or else a short text
}

// pythonOwnNames compares the package with redis-py and lastRelease.
func pythonOwnNames(l ownLoad) scenario {
	return scenario{columns: withCost(rate), base: redisPy, open: eachPythonClient([]string{redisPy}, l.start)}
}

// pythonAgainst compares a load of the package with that of another library.
func pythonAgainst(other string, l ownLoad) scenario {
	return scenario{columns: withCost(rate), base: other, open: func(s server) (all []contender, err error) {
		p, err := currentPython()
		if err != nil {
			return nil, err
		}
		for _, library := range []string{ours, other} {
			round, err := l.start(s, pythonClient{library: library, runtime: p})
			if err != nil {
				return nil, err
			}
			all = append(all, contender{library, round})
		}
		return all, nil
	}}
}

// pythonByHand compares a load of one thread with code on redis-py, over a round trip of 1 ms.
func pythonByHand(l ownLoad) scenario {
	l.Threads = 1
	return withLatency(time.Millisecond, pythonAgainst(handWritten, l))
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
