//go:build unix && proof

package e2e

func init() { proofStores["postgres"] = postgresURL }
