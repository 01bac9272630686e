package flight_test

import (
	"context"
	"fmt"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/flight"
	"github.com/redlatch/redlatch/memstore"
)

// A top-ten list is computed once a minute and shared by all hosts.
func ExampleGroup_Do() {
	ctx := context.Background()
	locks, err := redlatch.New(memstore.New(), redlatch.Config{}) // in production, use a shared store
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = locks.Close(ctx) }()
	g, err := flight.New(locks, flight.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	for range 3 {
		top, err := g.Do(ctx, "cache/top10", time.Minute, func(ctx context.Context) (string, error) {
			fmt.Println("computing")
			return "a, b, c", nil
		})
		fmt.Println(top, err)
	}
	// Output:
	// computing
	// a, b, c <nil>
	// a, b, c <nil>
	// a, b, c <nil>
}
