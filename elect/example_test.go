package elect_test

import (
	"context"
	"fmt"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/elect"
	"github.com/redlatch/redlatch/memstore"
)

// One of many processes becomes the scheduler and advertises its address.
func ExampleRun() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	locks, err := redlatch.New(memstore.New(), redlatch.Config{}) // in production, use a shared store
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = locks.Close(context.WithoutCancel(ctx)) }()
	o := elect.Options{Lock: redlatch.Options{Note: "10.0.0.7:8080"}}
	err = elect.Run(ctx, locks, "scheduler", o, func(ctx context.Context, held *redlatch.Held) error {
		leader, err := elect.Look(ctx, locks, "scheduler")
		fmt.Println("the leader is at", leader.Value)
		return err // resigns; a real leader works until ctx ends
	})
	fmt.Println(err)
	// Output:
	// the leader is at 10.0.0.7:8080
	// <nil>
}
