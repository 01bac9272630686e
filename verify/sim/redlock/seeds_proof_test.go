//go:build proof

package redlock

const defaultSeeds = 200
