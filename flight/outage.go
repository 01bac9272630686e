package flight

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
)

// These are shared with the Python package.
const (
	retryFor    = 2 * time.Second // how long a load that can do without the lock retries the store
	outagePause = 5 * time.Second // how long such loads then avoid the store
)

var errOutage = fmt.Errorf("%w: it failed recently", redlatch.ErrUnavailable)

// outage remembers that the store is unavailable, so that not every load waits to find that out.
type outage struct {
	probing atomic.Bool

	mu    sync.Mutex
	until time.Time // zero if the store responded last time
}

// admit reports whether the caller may try the store. During an outage, it admits one caller after each
// pause, and starts the next pause.
func (o *outage) admit() bool {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.until.IsZero() {
		return true
	}
	if time.Now().Before(o.until) {
		return false
	}
	o.until = time.Now().Add(outagePause)
	return true
}

func (o *outage) known() bool {
	o.mu.Lock()
	defer o.mu.Unlock()

	return !o.until.IsZero()
}

// end records that the store has responded.
func (o *outage) end() {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.until = time.Time{}
}

func (o *outage) avoidUntil(until time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.until = until
}

// withoutLock reports whether loads run without the lock because of an outage.
func (g *Group) withoutLock() bool { return g.o.LoadIfUnavailable && g.outage.known() }

// avoidStore makes loads avoid the store for outagePause, and warns of the outage err.
func (g *Group) avoidStore(err error) {
	g.outage.avoidUntil(time.Now().Add(outagePause))
	g.warn(fmt.Errorf("loads avoid the lock store for %v: %w", outagePause, err))
}

// probe calls the store in the background, after a caller's deadline has cut a call short. Only a
// call with its full time can find an outage, and it ends within that time.
func (g *Group) probe(key string) {
	if g.outage.probing.Swap(true) {
		return
	}
	go func() {
		defer g.outage.probing.Store(false)
		if _, err := g.locks.Inspect(context.Background(), key); driver.Outage(err) {
			g.avoidStore(err)
			return
		}
		g.outage.end()
	}()
}
