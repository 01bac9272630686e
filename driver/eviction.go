package driver

import "context"

// An EvictionReporter is a [Store] whose servers can be configured to evict locks when they are
// short of memory. The interface serves diagnostics only, so a wrapper need not forward it.
type EvictionReporter interface {
	// Eviction queries every server that stores locks, and returns at least one report. When ctx
	// ends, the risk of the servers that have not responded is unknown.
	Eviction(ctx context.Context) []Eviction
}

// Eviction reports whether one server is likely to evict locks.
type Eviction struct {
	Server string // the server's address; empty if the store has only one
	Risk   Risk
	Reason string // why the risk is high
}

// Risk is the likelihood that a server evicts locks.
type Risk uint8

const (
	RiskUnknown Risk = iota // the server did not respond, or did not report enough
	RiskLow                 // it never evicts keys, or it has evicted none and has free memory
	RiskHigh                // it can evict locks, and it has evicted keys or is near its memory limit
)
