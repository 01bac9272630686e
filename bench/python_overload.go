//go:build unix

package main

import (
	"fmt"
	"time"
)

// overloadSizes has the numbers of processes in the published table.
var overloadSizes = []int{64, 128}

// overloadPhase permits ten holds a second, so most calls of a crowd give up.
var overloadPhase = crowdPhase{Library: ours, Wait: 2 * time.Second, Hold: 100 * time.Millisecond, LongestPause: time.Second}

func overloadName(store crowdStore, processes int) string {
	return fmt.Sprintf("python-overload-%s-%d", store.name, processes)
}

// overloadScenarios lists one scenario for each store and each number of processes.
func overloadScenarios(sizes ...int) (all []scenario) {
	for _, store := range crowdStores {
		for _, processes := range sizes {
			title := fmt.Sprintf("%s: one name held for 100 ms, %d Python processes with wait=2", store.title, processes)
			all = append(all, named(overloadName(store, processes), title, store.overloadScenario(processes)))
		}
	}
	return all
}

// overloadScenario has one round. Processes remember an overload, so a second round would omit the cost
// of detecting it.
func (store crowdStore) overloadScenario(processes int) scenario {
	return scenario{columns: []metric{rate, errorShare}, base: store.title, maxRounds: 1, open: func(s server) ([]contender, error) {
		children, err := store.startCrowd(s, processes, []string{ours})
		if err != nil {
			return nil, err
		}
		round := func(d time.Duration) (figures, error) {
			period := max(25*d, overloadPhase.Wait) // A published round lasts for five waits.
			result, err := overloadPhase.run(children, period)
			if err != nil {
				return nil, err
			}
			return figures{rate: rateWithin(result.Holds, period), errorShare: float64(len(result.Errors)) / float64(result.Calls)}, nil
		}
		return []contender{{client: store.title, round: round}}, nil
	}}
}

func overloadColumns() (all []column) {
	for _, processes := range overloadSizes {
		headings := map[metric]string{rate: fmt.Sprintf("%d processes: locks/s", processes), errorShare: "errors"}
		for _, m := range []metric{rate, errorShare} {
			for _, store := range crowdStores {
				all = append(all, column{heading: headings[m], scenario: overloadName(store, processes), metric: m})
			}
		}
	}
	return all
}
