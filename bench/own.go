//go:build unix

package main

import "slices"

// ownNames measures uncontended locks: each goroutine has its own name.
func ownNames(goroutines int) scenario {
	return scenario{columns: withCost(rate), base: raw, open: each(ownLibraries(), 1, load{workers: goroutines})}
}

// ownLibraries returns the Redis libraries with their fastest settings for uncontended locks.
func ownLibraries() []library {
	all := slices.Clone(libraries)
	all[slices.IndexFunc(all, func(lib library) bool { return lib.name == rueidisLck })].open = rueidislockOpener(true)
	return all
}
