// Package process hides the platform differences in signals, shells and waiting for other
// processes.
package process

import (
	"context"
	"os"
	"slices"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
)

// SignalContext is a context that ends, with a *failure as its cause, when the program is
// told to. doing is what it does until then.
func SignalContext(activity string) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(context.Background())
	signals := make(chan os.Signal, 32)
	Notify(signals)
	go func() {
		for {
			select {
			case sig := <-signals:
				if slices.Contains(FatalSignals, sig) {
					cancel(Interrupted(sig, activity))
				}
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}

// Interrupted is the end by a signal. doing is what the program did.
func Interrupted(sig os.Signal, activity string) *exit.Error {
	return &exit.Error{Code: 128 + SignalNumber(sig), Kind: "interrupted", Message: "interrupted by " + SignalName(sig) + " while " + activity}
}
