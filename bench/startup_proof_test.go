//go:build unix && proof

package main

import "testing"

func TestStartupScenarioProducesFigures(t *testing.T) {
	testScenarios(t, []scenario{startupScenario()})
}
