// Cache shows how a hundred concurrent cache misses cause a single database query.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/flight"
	_ "github.com/redlatch/redlatch/redisstore/redisurl"
	"github.com/redlatch/redlatch/stores"
)

func main() {
	if err := run(context.Background(), cmp.Or(os.Getenv("REDLATCH_URL"), "mem:")); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, url string) (err error) {
	store, err := stores.Open(ctx, url, stores.Options{})
	if err != nil {
		return err
	}
	defer store.Close()
	locks, err := redlatch.New(store, redlatch.Config{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, locks.Close(ctx)) }()

	cache, err := flight.New(locks, flight.Options{})
	if err != nil {
		return err
	}
	var queries atomic.Int32
	query := func(context.Context) (string, error) {
		queries.Add(1)
		return "tea, coffee, cocoa", nil
	}

	values, errs := make([]string, 100), make([]error, 100)
	var requests sync.WaitGroup
	for i := range values {
		requests.Go(func() { values[i], errs[i] = cache.Do(ctx, "examples/bestsellers", 5*time.Minute, query) })
	}
	requests.Wait()
	fmt.Printf("requests: %d, queries: %d, value: %s\n", len(values), queries.Load(), values[0])
	return errors.Join(errs...)
}
