//go:build unix

package main

// ownNames measures uncontended locks: each goroutine has its own name.
func ownNames(goroutines int) scenario {
	return scenario{columns: withCost(rate), base: raw, open: each(libraries, 1, load{workers: goroutines})}
}
