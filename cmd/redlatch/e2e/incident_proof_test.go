//go:build proof && unix

package e2e

import "testing"

// The rows saturate the processors, so they do not run beside other tests.
func TestOperatorSeesWhatTheJobDoesInEveryCombination(t *testing.T) {
	for store := range storeSelections {
		for namespace := range namespaceSelections {
			for kind := range jobKinds {
				runIncident(t, store, namespace, kind)
			}
		}
	}
}
