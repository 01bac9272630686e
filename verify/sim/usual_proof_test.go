//go:build proof

package sim

const usual = 1000
