package redisurl

import (
	"runtime"

	"github.com/redlatch/redlatch/internal/storeurl"
)

// A connectionBudget divides the URL's connection limit, which applies to each server. The zero
// value selects the defaults of go-redis and redisstore.
type connectionBudget struct {
	pool              int
	pipelinePool      int  // negative: pipelines use the main pool
	slotSubscriptions int  // on a cluster
	poll              bool // no connection is left for notifications
}

// minPool lets the Store reserve one connection for renewals. That matters more than notifications.
const minPool = 2

func budgetFor(u storeurl.URL) connectionBudget {
	if u.MaxConns == 0 {
		return connectionBudget{}
	}
	subscriptions := 1
	if u.Kind == storeurl.Cluster {
		subscriptions = max(u.MaxConns/2, 2) // one is for broadcasts, and the others are for slots
	}
	b := connectionBudget{pool: u.MaxConns, pipelinePool: -1}
	b.poll = u.Plain || u.MaxConns < minPool+subscriptions
	if !b.poll {
		b.pool -= subscriptions
		b.slotSubscriptions = subscriptions - 1
	}
	const defaultConnsPerCPU = 10
	b.pool = min(b.pool, defaultConnsPerCPU*runtime.GOMAXPROCS(0)) // a high limit does not enlarge go-redis's default pool
	return b
}
