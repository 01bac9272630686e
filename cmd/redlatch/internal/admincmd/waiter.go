package admincmd

import (
	"context"
	"errors"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/flags"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/lease"
)

// The poll interval doubles from the minimum to the maximum.
const (
	minPollInterval = 20 * time.Millisecond
	maxPollInterval = time.Second
)

// A pollFunc reads the state of what the command waits for.
type pollFunc func() (pollResult, error)

type pollResult struct {
	name  string // the lock that is awaited, unless free is set
	queue lease.Queue
	free  bool
}

// waiter polls until a lock is free or the timeout elapses.
type waiter struct {
	app     *app.App
	timeout time.Duration
	expired <-chan time.Time // nil without a timeout

	// These describe the last poll that found a lock busy.
	awaited   string
	busyText  string
	responded time.Time
}

// start starts the timeout. The returned context lasts longer, so that the last poll can finish.
// That takes more time if each poll lists the locks.
func (w *waiter) start(ctx context.Context, lists bool) (context.Context, context.CancelFunc) {
	if w.timeout == flags.Forever {
		return ctx, func() {}
	}
	w.expired = time.After(w.timeout)
	limit := w.timeout + maxPollInterval
	if lists {
		limit += listingDelay + app.QueryTimeout
	}
	return context.WithTimeoutCause(ctx, limit, diagnose.NoResponse(limit))
}

// untilFree calls poll until it reports a free lock, and returns that lock's queue.
func (w *waiter) untilFree(ctx context.Context, poll pollFunc) (lease.Queue, error) {
	for pause := minPollInterval; ; pause = min(2*pause, maxPollInterval) {
		switch result, err := poll(); {
		case err != nil:
			if err := w.checkPollError(ctx, err); err != nil {
				return lease.Queue{}, err
			}
		case result.free:
			return result.queue, nil
		default:
			w.noteBusy(&result)
		}
		select {
		case <-w.expired:
			return lease.Queue{}, w.timeoutError()
		case <-ctx.Done():
			return lease.Queue{}, w.contextError(ctx)
		case <-time.After(pause):
		}
	}
}

func (w *waiter) sawBusy() bool { return w.busyText != "" }

// noteBusy remembers a busy lock, and reports the first one.
func (w *waiter) noteBusy(result *pollResult) {
	text := view.BusyText(&result.queue)
	if !w.sawBusy() {
		w.app.Infof("waiting for %s - %s%s", lease.Printable(result.name), text, resignAdvice(w.app, result.name, &result.queue))
	}
	w.awaited, w.busyText, w.responded = result.name, text, time.Now()
}

// checkPollError returns the error that ends the wait after a failed poll, or nil to keep waiting.
func (w *waiter) checkPollError(ctx context.Context, err error) error {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < minPollInterval {
		<-ctx.Done() // the request has the same deadline and may reach it first
	}
	if ctx.Err() != nil {
		return w.contextError(ctx)
	}
	respondedRecently := w.sawBusy() && time.Since(w.responded) < app.QueryTimeout
	if respondedRecently && errors.Is(err, redlatch.ErrUnavailable) {
		return nil // the server may be restarting
	}
	return err
}

func (w *waiter) contextError(ctx context.Context) error {
	if w.sawBusy() && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return w.timeoutError() // the last poll timed out, so use the previous result
	}
	return context.Cause(ctx)
}

func (w *waiter) timeoutError() error {
	return &exit.Error{
		Code: exit.Held, Kind: exit.KindWaitTimeout, Message: lease.Printable(w.awaited) + " is " + w.busyText,
		Hint: "gave up after " + duration.Format(w.timeout) + " (" + w.app.Command("who", w.awaited) + ")",
	}
}
