package once_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/once"
)

// The nightly report, started on every host at the same time.
func ExampleDo() {
	ctx := context.Background()
	locks, err := redlatch.New(memstore.New(), redlatch.Config{}) // in production, use a store that all hosts share
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = locks.Close(ctx) }()
	for range 3 { // hosts
		rows, err := once.Do(ctx, locks, "nightly/report", once.Per(once.Day, time.UTC), once.Options{},
			func(ctx context.Context, held *redlatch.Held) (string, error) {
				return "1234 rows", nil // ctx ends with the lock
			})
		switch {
		case errors.Is(err, once.ErrDone):
			fmt.Println("already done:", rows)
		case errors.Is(err, redlatch.ErrHeld):
			fmt.Println("running elsewhere")
		case err != nil:
			fmt.Println(err)
		default:
			fmt.Println("done here:", rows)
		}
	}
	// Output:
	// done here: 1234 rows
	// already done: 1234 rows
	// already done: 1234 rows
}

// A message that may be delivered twice within half an hour.
func ExampleMark() {
	ctx := context.Background()
	locks, err := redlatch.New(memstore.New(), redlatch.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = locks.Close(ctx) }()
	for range 2 {
		first, err := once.Mark(ctx, locks, "msg/4711", once.Every(30*time.Minute))
		fmt.Println(first, err)
	}
	// Output:
	// true <nil>
	// false <nil>
}

// The steps of Do, for a job that is not one function.
func ExampleRun() {
	ctx := context.Background()
	locks, err := redlatch.New(memstore.New(), redlatch.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = locks.Close(ctx) }()
	run := once.Run{Locker: locks, Key: "import", Window: once.Slot("2026-11-30", 24*time.Hour), Asked: time.Now()}
	held, err := run.Take(ctx)
	if err != nil {
		fmt.Println(err) // ErrDone or ErrHeld if another host was first
		return
	}
	if err := run.Begin(ctx, held); err != nil {
		fmt.Println(errors.Join(err, held.Unlock()))
		return
	}
	fmt.Println("running", run.Name())
	if err := run.Finish(held, "1234 rows", nil); err != nil {
		fmt.Println(err)
	}
	// Output: running import@2026-11-30
}
