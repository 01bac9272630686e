package docs

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/jobs"
	"github.com/redlatch/redlatch/memstore"
)

func Example_job() {
	ctx := context.Background()
	locks, setupErr := redlatch.New(memstore.New(), redlatch.Config{})
	if setupErr != nil {
		log.Fatal(setupErr)
	}
	defer func() { _ = locks.Close(ctx) }()
	report := func(context.Context, *redlatch.Held) error { return nil }

	job := jobs.Job{Locker: locks, Name: "nightly/report", Expect: 25 * time.Hour}
	err := job.TryDo(ctx, redlatch.Options{}, report)

	fmt.Println(err)
	// Output: <nil>
}
