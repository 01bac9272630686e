//go:build proof

package sim

const defaultSeeds = 1000
