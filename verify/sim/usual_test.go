//go:build !proof

package sim

// Enough for a rule that is broken in every tenth game; `make proof` plays thousands.
const usual = 60
