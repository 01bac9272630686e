//go:build unix

package main

import (
	_ "embed"
	"path/filepath"
	"time"
)

//go:embed python/names.py
var namesWorker string

// An ownLoad configures a Python process in which each thread or asyncio task has its own lock.
type ownLoad struct {
	Library        string
	Threads, Tasks int // one of them is 0
}

// pythonOwnNames compares the package with redis-py and the release. It needs the Git history.
func pythonOwnNames(l ownLoad) scenario {
	return scenario{columns: withCost(rate), base: redisPy, open: func(s server) (all []contender, err error) {
		current, err := currentPython()
		if err != nil {
			return nil, err
		}
		released := current
		if released.agent, err = buildRelease(); err != nil {
			return nil, err
		}
		released.path = filepath.Join(filepath.Dir(string(released.agent)), "python", "src")

		for _, c := range []struct {
			client, library string
			runtime         pythonRuntime
		}{{ours, ours, current}, {lastRelease, ours, released}, {redisPy, redisPy, current}} {
			l.Library = c.library
			children, err := c.runtime.start(s, 1, namesWorker, l)
			if err != nil {
				return nil, err
			}
			all = append(all, contender{c.client, func(d time.Duration) (figures, error) {
				return s.measure(func() (sample, error) {
					workers, err := runRound[[]worker](children, d)
					if err != nil {
						return sample{}, err
					}
					return sample{Workers: workers[0]}, nil
				})
			}})
		}
		return all, nil
	}}
}
