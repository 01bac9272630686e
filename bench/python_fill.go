//go:build unix

package main

import (
	_ "embed"
	"math"
	"slices"
	"time"
)

//go:embed python/fill.py
var fillWorker string

const dogpile = "dogpile.cache"

// dogpile.cache's best polling interval depends on the machine, so several are measured.
var fillClients = []struct {
	name, library string
	poll          time.Duration
}{
	{ours, ours, 0},
	{dogpile, dogpile, redisPyPollInterval},
	{dogpile + ", 30 ms polls", dogpile, 30 * time.Millisecond},
	{dogpile + ", 10 ms polls", dogpile, 10 * time.Millisecond},
	{dogpile + ", 1 ms polls", dogpile, time.Millisecond},
}

// A fillLoad configures a Python process whose threads request one cache entry.
type fillLoad struct {
	Threads int
	Bytes   int           // the size of the value
	Load    time.Duration // how long the value takes to load
	Keep    time.Duration // its lifetime, in whole seconds
	Library string
	Poll    time.Duration // dogpile.cache's lock_sleep

	Stale bool // all rounds use one entry, which is served after its lifetime
}

// A fillCall has the times of one request, on a clock that all workers share.
type fillCall struct {
	Requested, Returned time.Duration
	Loaded              bool
	Failure             string
}

// pythonFill causes a stampede of n processes in each round. The round's duration does not apply.
func pythonFill(n int, l fillLoad) scenario {
	columns := []metric{lastCaller, loads, waitP50, commands, cpu, failed}
	return scenario{columns: columns, base: dogpile, open: func(s server) (all []contender, err error) {
		p, err := currentPython()
		if err != nil {
			return nil, err
		}
		for _, c := range fillClients {
			l.Library, l.Poll = c.library, c.poll
			children, err := p.start(s, n, fillWorker, l)
			if err != nil {
				return nil, err
			}
			all = append(all, contender{c.name, func(time.Duration) (figures, error) { return stampede(s, children) }})
		}
		return all, nil
	}}
}

// pythonStale requests an expired entry in each round. A caller of dogpile.cache that has an old
// value tries its lock once, so the polling interval has no effect.
func pythonStale(n int, l fillLoad) scenario {
	l.Stale, l.Poll = true, redisPyPollInterval
	columns := []metric{othersP99, loads, waitP50, commands, cpu, failed}
	return scenario{columns: columns, base: dogpile, open: func(s server) (all []contender, err error) {
		p, err := currentPython()
		if err != nil {
			return nil, err
		}
		for _, library := range []string{ours, dogpile} {
			l.Library = library
			children, err := p.start(s, n, fillWorker, l)
			if err != nil {
				return nil, err
			}
			loaded := time.Now()
			all = append(all, contender{library, func(time.Duration) (figures, error) {
				time.Sleep(time.Until(loaded.Add(l.Keep + 100*time.Millisecond)))
				f, err := stampede(s, children)
				loaded = time.Now()
				return f, err
			}})
		}
		return all, nil
	}}
}

// stampede runs one round of the workers.
func stampede(s server, children []*child) (figures, error) {
	var calls []fillCall
	f, err := s.measure(func() (result sample, err error) {
		byWorker, err := runRound[[]fillCall](children, 0)
		calls = slices.Concat(byWorker...)
		for _, c := range calls {
			wait := c.Returned - c.Requested
			result.Workers = append(result.Workers, worker{Turns: 1, Last: wait, Waits: []time.Duration{wait}, Failure: c.Failure})
		}
		return result, err
	})
	if f == nil {
		return nil, err
	}
	first, last := time.Duration(math.MaxInt64), time.Duration(0)
	var others []time.Duration
	for _, c := range calls {
		first, last = min(first, c.Requested), max(last, c.Returned)
		if c.Loaded {
			f[loads]++
		} else {
			others = append(others, c.Returned-c.Requested)
		}
	}
	f[lastCaller], f[othersP99] = float64(last-first), percentile(others, 0.99)
	return f, err
}
