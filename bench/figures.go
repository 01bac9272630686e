//go:build unix

package main

import (
	"fmt"
	"slices"
	"time"
)

// A metric is a measured quantity. Its value is the column heading.
type metric string

const (
	rate     metric = "locks/s"
	waitP50  metric = "wait p50"
	waitP99  metric = "p99"
	waitMax  metric = "max"
	idleP50  metric = "idle p50"
	idleP99  metric = "idle p99"
	commands metric = "commands"   // executed per lock, including those in scripts
	cpu      metric = "server CPU" // per lock
	fairness metric = "Jain"       // over all workers
	failed   metric = "failed"     // workers that ended with an error or got stuck

	fairProcesses metric = "Jain, processes"

	perSecond    metric = "commands/s"   // summed over all clients
	cpuPerSecond metric = "server CPU/s" // summed over all clients

	roundTrips metric = "round trips" // per lock and release
	queryRate  metric = "queries/s"

	duration metric = "time"

	lastCaller metric = "last caller" // from the first request until the last response
	loads      metric = "loads"       // of one cache entry
	othersP99  metric = "others' p99" // of the callers that did not load

	// The rates of a crowd of processes, in locks per second.
	fewPatient  metric = "8 patient"
	manyPatient metric = "32 patient"
	wait300ms   metric = "32, wait=0.3"
	wait100ms   metric = "32, wait=0.1"

	manyLongest    metric = "longest wait"          // of the 32 patient processes
	shortWaitRatio metric = "short waits ÷ patient" // of the slower of the two short waits
	errorShare     metric = "errors"                // the share of calls, in the worst phase

	firstLock metric = "first lock" // of a process, including the start of its agent

	agentRSS     metric = "agent RSS"     // includes all shared pages
	agentPSS     metric = "agent PSS"     // divides each shared page among its processes
	agentPrivate metric = "agent private" // includes no shared pages
)

// withCost appends the common latency, cost and fairness metrics to a scenario's own.
func withCost(about ...metric) []metric {
	return append(about, waitP50, waitP99, waitMax, commands, cpu, fairness, failed)
}

// figures are the results of one round of one client. Times are in nanoseconds.
type figures map[metric]float64

// withFailure counts err in a round's figures.
func withFailure(f figures, err error) (figures, error) {
	f[failed] = 0
	if err != nil {
		f[failed] = 1
	}
	return f, err
}

// text formats a value for a table.
func (m metric) text(v float64) string {
	switch m {
	case waitP50, waitP99, waitMax, manyLongest, othersP99, idleP50, idleP99, cpu, cpuPerSecond, duration, firstLock:
		d := time.Duration(v)
		switch {
		case d < 10*time.Microsecond:
			return fmt.Sprintf("%.1f µs", v/1e3)
		case d < time.Millisecond:
			return fmt.Sprintf("%.0f µs", v/1e3)
		case d < 10*time.Millisecond:
			return fmt.Sprintf("%.1f ms", v/1e6)
		case d < time.Second:
			return fmt.Sprintf("%.0f ms", v/1e6)
		}
		return fmt.Sprintf("%.1f s", v/1e9)
	case lastCaller:
		return fmt.Sprintf("%.2f s", v/1e9)
	case shortWaitRatio:
		return fmt.Sprintf("%.2f ×", v)
	case errorShare:
		return fmt.Sprintf("%.1f%%", 100*v)
	case agentRSS, agentPSS, agentPrivate:
		return fmt.Sprintf("%.1f MiB", v/(1<<20))
	case commands, roundTrips, queryRate:
		return fmt.Sprintf("%.1f", v)
	case fairness, fairProcesses:
		return fmt.Sprintf("%.3f", v)
	case rate, perSecond:
		if v >= 1000 {
			return fmt.Sprintf("%.1f k", v/1000)
		}
	}
	return fmt.Sprintf("%.0f", v)
}

// over aggregates rounds: the maximum for failures, loads and the longest wait, otherwise the median.
func (m metric) over(rounds []float64) float64 {
	if len(rounds) == 0 {
		return 0
	}
	if m == failed || m == loads || m == waitMax || m == manyLongest {
		return slices.Max(rounds)
	}
	return median(rounds)
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	middle := len(sorted) / 2
	if len(sorted)%2 == 0 {
		return (sorted[middle-1] + sorted[middle]) / 2
	}
	return sorted[middle]
}

// percentile returns the given quantile of values, which it sorts in place.
func percentile(values []time.Duration, part float64) float64 {
	if len(values) == 0 {
		return 0
	}
	slices.Sort(values)
	return float64(values[int(part*float64(len(values)-1))])
}

// jain returns Jain's fairness index: 1 for equal shares, 1/n if one of n workers has everything.
func jain(turns []int) float64 {
	var sum, squares float64
	for _, n := range turns {
		sum += float64(n)
		squares += float64(n) * float64(n)
	}
	if squares == 0 {
		return 0
	}
	return sum * sum / (float64(len(turns)) * squares)
}
