//go:build unix && proof

package e2e

func init() { further["postgres"] = postgresURL }
