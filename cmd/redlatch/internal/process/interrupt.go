// Package process hides the platform differences in signals, shells and waiting for other
// processes.
package process

import (
	"context"
	"os"
	"slices"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
)

// SignalContext returns a context that a fatal signal cancels, with the cause from [Interrupted].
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

// Interrupted returns the error for a signal received during an activity such as "waiting".
func Interrupted(sig os.Signal, activity string) *exit.Error {
	return &exit.Error{Code: ExitCode(sig), Kind: exit.KindInterrupted, Message: "interrupted by " + SignalName(sig) + " while " + activity}
}

// ExitCode returns the code with which a shell reports that sig ended a process.
func ExitCode(sig os.Signal) int {
	const signalBase = 128
	return signalBase + SignalNumber(sig)
}
