//go:build !proof

package bubble

const defaultSeeds = 3
