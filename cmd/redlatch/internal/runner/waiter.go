package runner

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/console"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/flags"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/quorum"
)

// waiter reports progress during acquisition and limits the wait for an unavailable store.
type waiter struct {
	r     *job
	began time.Time

	nextReport *time.Timer
	reported   bool
	lines      int  // progress messages logged so far
	live       bool // a progress line is on the terminal

	store          *monitor
	outage         error // nil while the store responds
	outageReported bool
	giveUp         *time.Timer // runs during an outage
}

func newWaiter(r *job) *waiter {
	return &waiter{r: r, store: &monitor{Store: r.store, changed: make(chan struct{}, 1)}}
}

func (w *waiter) begin() {
	*w = waiter{r: w.r, store: w.store, began: time.Now()}
	w.r.outage = false
	w.nextReport = time.NewTimer(console.ProgressDelay)
	w.giveUp = time.NewTimer(w.r.o.retryStart)
	switch {
	case w.r.o.retryStart == 0, // one attempt, with its own timeout
		w.r.o.OnUnavailable == UnavailableWait, w.r.o.OnUnavailable == UnavailableLocal: // an outage is not fatal
		w.giveUp.Stop()
	}
}

// progress reports what blocks the lock. On a terminal it updates one line every second. Otherwise
// it logs at the start, at 10s, at 1m and then every 5m.
func (w *waiter) progress() {
	switch {
	case w.outage != nil:
		w.reportOutage() // the holder cannot be queried
		return
	case w.r.o.Wait == 0, w.r.o.progress.never:
		return
	}
	who := w.r.currentBlocker()
	if who == nowFree { // nothing to report
		w.nextReport.Reset(console.ProgressDelay)
		return
	}
	w.reported = true
	if w.r.o.progress.every == 0 && w.r.terminal && w.r.WantsLiveOutput() {
		w.live = true
		fmt.Fprintf(w.r.Stderr, console.EraseLine+"redlatch: waiting for %s (%s) - %s, %s",
			w.r.name, duration.Format(time.Since(w.began).Truncate(time.Second)), who, w.r.timeoutText())
		w.nextReport.Reset(time.Second)
		return
	}
	w.r.Infof("waiting for %s - %s, %s", w.r.name, who, w.r.timeoutText())
	if w.r.candidate {
		return // candidates normally wait for days
	}
	if w.r.o.progress.every > 0 {
		w.nextReport.Reset(w.r.o.progress.every)
		return
	}
	pauses := []time.Duration{10 * time.Second, 50 * time.Second, 5 * time.Minute}
	w.nextReport.Reset(pauses[min(w.lines, len(pauses)-1)])
	w.lines++
}

// progress reports once what blocks the lock.
func (r *job) progress() {
	r.Infof("waiting for %s - %s, %s", r.name, r.currentBlocker(), r.timeoutText())
}

func (r *job) timeoutText() string {
	if r.o.Wait == flags.Forever {
		return "with no timeout"
	}
	return "up to " + duration.Format(r.o.Wait)
}

// clear erases the progress line to make room for other messages.
func (w *waiter) clear() {
	if w.live {
		w.live = false
		fmt.Fprint(w.r.Stderr, console.EraseLine)
	}
}

func (w *waiter) end() {
	w.clear()
	w.nextReport.Stop()
	w.giveUp.Stop()
}

// onStoreChange updates the timers when an outage starts or ends.
func (w *waiter) onStoreChange() {
	since, err := w.store.outage()
	before := w.outage
	w.outage = err
	if err == nil {
		w.giveUp.Stop()
	}
	switch {
	case err == nil && before != nil:
		w.outageReported = false
		w.nextReport.Reset(0)
	case err != nil && before == nil:
		w.nextReport.Reset(console.ProgressDelay)
		if w.r.o.OnUnavailable != UnavailableWait {
			w.giveUp.Reset(time.Until(since.Add(w.r.o.retryStart)))
		}
	}
}

// reportOutage reports, once per outage, that the store is unavailable.
func (w *waiter) reportOutage() {
	w.nextReport.Reset(time.Second)
	if w.outageReported {
		return
	}
	if diagnose.HasType[*quorum.WarmupError](w.outage) && w.r.o.OnUnavailable != UnavailableWait {
		return // either it ends within --retry-start, or the final error reports it
	}
	w.outageReported = true
	w.clear()
	how := "trying for " + duration.Format(w.r.o.retryStart)
	if w.r.o.OnUnavailable == UnavailableWait {
		how = "still retrying"
	}
	w.r.Infof("%s: %v; %s", w.r.store.Name, diagnose.Explain(w.unavailable()).Message, how)
}

// unavailable returns the error for an outage that lasted too long.
func (w *waiter) unavailable() error {
	var some *quorum.NoQuorumError // lists the unresponsive servers
	if w.outage == nil || errors.Is(w.outage, context.DeadlineExceeded) && driver.Outage(w.outage) && !errors.As(w.outage, &some) {
		return fmt.Errorf("%w: %w", redlatch.ErrUnavailable, context.DeadlineExceeded)
	}
	return fmt.Errorf("%w: %w", redlatch.ErrUnavailable, w.outage)
}

// reportRenewal reports when renewals start failing, with the time remaining, and when they
// recover.
func (r *job) reportRenewal(held *redlatch.Held) {
	if held == nil || !held.Valid() {
		return // a loss is reported separately
	}
	switch err := r.waiter.store.lastRenewalError(); {
	case err != nil && !r.outage:
		left := time.Until(held.Until()) - r.o.grace - r.o.margin()
		r.Warnf("%s: %s; %s cannot be renewed and will be lost in %s unless the store recovers", r.store.Name, diagnose.Explain(err).Message, r.name, duration.Format(max(left, 0).Round(time.Second)))
		r.outage = true
	case err == nil && r.outage:
		r.Infof("renewal of %s has resumed", r.name)
		r.outage = false
	}
}
