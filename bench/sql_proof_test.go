//go:build unix && proof

package main

import (
	"slices"
	"testing"
)

// The other scenarios differ from these only in their parameters.
func TestSQLScenariosProduceFigures(t *testing.T) {
	chosen := []string{"sql-postgres-collide-32", "sql-mysql-new-32-far"}
	list := slices.DeleteFunc(sqlScenarios(), func(s scenario) bool { return !slices.Contains(chosen, s.name) })
	if len(list) != len(chosen) {
		t.Fatalf("found %d of the scenarios %q", len(list), chosen)
	}
	testScenarios(t, list)
}
