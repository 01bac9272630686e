// Order shows how a lock keeps two concurrent requests from shipping one order twice.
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
	"github.com/redlatch/redlatch/fence"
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

	o := &order{id: "42"}
	errs := make([]error, 2) // The customer clicks twice.
	var requests sync.WaitGroup
	for i := range errs {
		requests.Go(func() { errs[i] = ship(ctx, locks, o) })
	}
	requests.Wait()
	return errors.Join(errs...)
}

// An order represents a database row.
type order struct {
	id      string
	shipped atomic.Bool
	fences  fence.Register // With SQL, use fence.GuardTx.
}

// ship checks and updates the order under its lock. The fence rejects the write if this process
// pauses for longer than its lease and a later holder writes first.
func ship(ctx context.Context, locks *redlatch.Locker, o *order) error {
	options := redlatch.Options{MaxWait: time.Minute}
	return locks.Do(ctx, "examples/orders/"+o.id, options, func(_ context.Context, held *redlatch.Held) error {
		if o.shipped.Load() {
			fmt.Println("order", o.id, "was already shipped")
			return nil
		}
		return o.fences.Write(o.id, fence.Of(held), func() error {
			o.shipped.Store(true)
			fmt.Println("shipped order", o.id)
			return nil
		})
	})
}
