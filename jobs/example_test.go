package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/jobs"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/once"
)

func ExampleJob_TryDo() {
	locks, err := redlatch.New(memstore.New(), redlatch.Config{})
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	defer func() { _ = locks.Close(ctx) }()

	job := jobs.Job{Locker: locks, Name: "search/reindex", Expect: 2 * time.Hour}
	err = job.TryDo(ctx, redlatch.Options{}, func(context.Context, *redlatch.Held) error {
		fmt.Println("reindexing")
		return nil
	})
	switch {
	case errors.Is(err, jobs.ErrPaused), errors.Is(err, redlatch.ErrHeld):
		fmt.Println("skipped:", err)
	case err != nil:
		fmt.Println("failed:", err)
	}
	// Output: reindexing
}

func ExampleJob_Once() {
	locks, err := redlatch.New(memstore.New(), redlatch.Config{})
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	defer func() { _ = locks.Close(ctx) }()

	job := jobs.Job{Locker: locks, Name: "nightly/report", Expect: 25 * time.Hour}
	for range 2 {
		file, err := job.Once(ctx, once.Every(20*time.Hour), once.Options{}, func(context.Context, *redlatch.Held) (string, error) {
			return "report.pdf", nil
		})
		fmt.Println(file, "already done:", errors.Is(err, once.ErrDone))
	}
	// Output:
	// report.pdf already done: false
	// report.pdf already done: true
}
