//go:build !proof

package sim

// Enough to detect a bug that affects one run in ten. `make proof` runs thousands.
const defaultSeeds = 60
