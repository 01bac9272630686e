package docs

import (
	"context"
	"errors"
	"log"
	"time"

	"github.com/redlatch/redlatch"
)

// The example in docs/go/README.md and its stubs.
var (
	_ = tryReport

	report func(context.Context) error
)

func tryReport(ctx context.Context, locks *redlatch.Locker) error {
	held, err := locks.TryLock(ctx, "nightly/report", redlatch.Options{TTL: time.Minute})
	if errors.Is(err, redlatch.ErrHeld) {
		log.Print(err) // try "nightly/report": held by deploy@web-3 (pid 4711, "report.sh") with fence 1764551336123456, …
		return nil
	}
	if err != nil {
		return err
	}
	if err := report(held.Context()); err != nil {
		return errors.Join(err, held.Unlock())
	}
	return held.Unlock() // ErrLost: another holder may have had the lock before report was done
}
