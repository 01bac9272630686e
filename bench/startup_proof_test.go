//go:build unix && proof

package main

import "testing"

func TestReleaseComparisonsProduceFigures(t *testing.T) {
	testScenarios(t, []scenario{startupScenario()})
}
