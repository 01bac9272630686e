package lockslog_test

import (
	"context"
	"log/slog"
	"os"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lockslog"
	"github.com/redlatch/redlatch/memstore"
)

func ExampleObserver() {
	logger := slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{
		Level: slog.LevelDebug,
		ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr { // omit values that vary between runs
			if a.Value.Kind() != slog.KindString {
				return slog.Attr{}
			}
			return a
		},
	}))
	ctx := context.Background()
	locks, err := redlatch.New(memstore.New(), redlatch.Config{Observer: lockslog.Observer(logger)})
	if err != nil {
		panic(err)
	}
	err = locks.Do(ctx, "orders/42", redlatch.Options{}, func(context.Context, *redlatch.Held) error { return nil })
	if err != nil {
		panic(err)
	}
	if err := locks.Shutdown(ctx); err != nil { // delivers the remaining events
		panic(err)
	}
	// Output:
	// msg="lock acquired" lock=orders/42
	// msg="lock released" lock=orders/42
}
