//go:build unix && !proof

package stampede

const (
	processes = 4
	callers   = 30 // per process
	rounds    = 2
)
