//go:build unix

package main

import (
	_ "embed"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

var (
	//go:embed python/script.py
	oneLockScript string

	//go:embed python/forks.py
	forkingWorker string
)

// pythonScript measures new interpreters that each take one lock.
func pythonScript() scenario {
	open := eachPythonClient([]string{adoptedRedisPy, redisPy}, func(s server, c pythonClient) (roundFunc, error) {
		_, _, err := c.runScript(s) // compiles the modules
		return func(d time.Duration) (figures, error) { return withFailure(c.repeatScript(s, d)) }, err
	})
	return scenario{columns: []metric{firstLock, duration, failed}, base: redisPy, open: open}
}

func (c pythonClient) repeatScript(s server, d time.Duration) (figures, error) {
	var waits, totals []float64
	for began := time.Now(); len(waits) == 0 || time.Since(began) < d; {
		wait, total, err := c.runScript(s)
		if err != nil {
			return figures{}, err
		}
		waits, totals = append(waits, wait), append(totals, total)
	}
	return figures{firstLock: median(waits), duration: median(totals)}, nil
}

// runScript returns the nanoseconds that the acquire took, and those of the whole process.
func (c pythonClient) runScript(s server) (wait, total float64, err error) {
	cmd := c.runtime.command(s, oneLockScript, c.library)
	cmd.Stderr = os.Stderr
	start := time.Now()
	out, err := cmd.Output()
	total = float64(time.Since(start))
	if err != nil {
		return 0, 0, fmt.Errorf("running the script: %w", err)
	}
	wait, err = strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
	return wait, total, err
}

// pythonForks measures a worker that forks for each job. Each job takes one lock.
func pythonForks() scenario {
	open := eachPythonClient([]string{adoptedRedisPy, redisPy}, func(s server, c pythonClient) (roundFunc, error) {
		children, err := c.runtime.start(s, 1, forkingWorker, c.library)
		return func(d time.Duration) (figures, error) {
			return s.measure(func() (sample, error) {
				workers, err := runRound[worker](children, d)
				return sample{Workers: workers}, err
			})
		}, err
	})
	return scenario{columns: []metric{rate, waitP50, waitP99, failed}, base: redisPy, open: open}
}
