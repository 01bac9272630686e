package app

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/stores"
)

const (
	// The delay between background checks doubles. The first is late enough not to compete with the
	// start of a job for the connection.
	firstEvictionDelay = time.Second
	maxEvictionDelay   = 30 * time.Second

	// evictionTimeout limits a check that the command waits for.
	evictionTimeout = 500 * time.Millisecond
)

// An EvictionMonitor checks periodically whether the store's servers are likely to evict locks, and
// warns once if they are. A nil monitor, for a store that never evicts, does nothing.
type EvictionMonitor struct {
	store  driver.EvictionReporter
	warn   func(driver.Eviction)
	warned sync.Once
	latest atomic.Pointer[[]driver.Eviction]
	used   chan struct{} // nil if the checks do not wait for NoteUse

	cancel context.CancelFunc
	work   sync.WaitGroup
}

// monitorEviction starts a monitor for a store that was opened from a URL, if it needs one.
func (a *App) monitorEviction(o *Store) *EvictionMonitor {
	store, canEvict := o.Store.(*stores.Store).Store.(driver.EvictionReporter)
	if !canEvict || a.IgnoreEviction {
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	m := &EvictionMonitor{store: store, cancel: cancel, warn: func(e driver.Eviction) {
		a.Warnf("%s: %s can evict locks: %s; jobs may overlap or run twice until you set the policy to noeviction, "+
			"or move the locks as docs/operations/moving.md describes",
			o.Name, cmp.Or(e.Server, "the server"), e.Reason)
	}}
	if a.MayIdle {
		m.used = make(chan struct{})
	}
	m.work.Go(func() {
		for delay := firstEvictionDelay; elapsed.Pause(ctx, delay) && m.awaitUse(ctx); delay = min(2*delay, maxEvictionDelay) {
			m.check(ctx, lease.CallTimeout)
		}
	})
	return m
}

// awaitUse delays a check until just after the next [EvictionMonitor.NoteUse]. Otherwise the checks
// would keep an idle connection open, and it would never follow a host name to another server.
func (m *EvictionMonitor) awaitUse(ctx context.Context) bool {
	if m.used == nil {
		return true
	}
	select {
	case <-m.used:
		return elapsed.Pause(ctx, firstEvictionDelay)
	case <-ctx.Done():
		return false
	}
}

// NoteUse reports that a process with [App.MayIdle] is active. It does not block.
func (m *EvictionMonitor) NoteUse() {
	if m == nil {
		return
	}
	select {
	case m.used <- struct{}{}:
	default: // no check is due
	}
}

func (m *EvictionMonitor) check(ctx context.Context, timeout time.Duration) {
	query, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	began := time.Now()
	reports := m.store.Eviction(query)
	for _, report := range reports {
		if report.Risk == driver.RiskHigh {
			m.warned.Do(func() { m.warn(report) })
		}
	}
	stoppedEarly := ctx.Err() != nil && time.Since(began) < evictionTimeout
	if !stoppedEarly {
		m.latest.Store(&reports)
	}
}

// Latest returns the reports of the latest check, or nil if none has finished.
func (m *EvictionMonitor) Latest() []driver.Eviction {
	if m == nil || m.latest.Load() == nil {
		return nil
	}
	return *m.latest.Load()
}

// EnsureChecked checks the servers now, unless a check has already finished.
func (m *EvictionMonitor) EnsureChecked() {
	if m != nil && m.Latest() == nil {
		m.check(context.Background(), evictionTimeout)
	}
}

// stop ends the background checks. A command that exits before the first one is checked here, when
// its work is done and its connection is still open.
func (m *EvictionMonitor) stop() {
	if m == nil {
		return
	}
	m.cancel()
	m.work.Wait()
	m.EnsureChecked()
}
