//go:build unix && proof

package stampede

const (
	processes = 8
	callers   = 100 // per process
	rounds    = 5
)
