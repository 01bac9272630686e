//go:build unix

package main

import (
	_ "embed"
	"path/filepath"
	"sync"
	"time"
)

//go:embed python/names.py
var namesWorker string

// pythonRelease is the commit whose package and agent the current ones must keep up with.
const pythonRelease = "d9e3eb5"

var buildPythonRelease = sync.OnceValues(func() (command, error) { return buildRelease(pythonRelease) })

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
		if released.agent, err = buildPythonRelease(); err != nil {
			return nil, err
		}
		released.path = filepath.Join(filepath.Dir(string(released.agent)), "python", "src")

		for _, c := range []struct {
			client, library string
			runtime         pythonRuntime
		}{{ours, ours, current}, {pythonRelease, ours, released}, {redisPy, redisPy, current}} {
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
