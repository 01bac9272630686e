// Flashsale offers 10 items to 200 concurrent buyers without overselling. It needs a Redis server.
//
// Every buyer waits for its turn. For a larger crowd, see docs/operations/bursts.md#shedding-load.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/redisstore"
)

const (
	stock     = 10
	buyers    = 200
	ordersKey = "examples:sale:orders" // the set of buyers who have an item
)

func main() {
	addr := flag.String("addr", "localhost:6379", "Redis `address`")
	flag.Parse()
	server := &redis.Options{Addr: *addr}
	sold, err := run(context.Background(), server, redlatch.Config{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("sold %d of %d items to %d buyers\n", sold, stock, buyers)
}

func run(ctx context.Context, server *redis.Options, config redlatch.Config) (sold int64, err error) {
	client := redis.NewClient(server)
	defer client.Close()
	store, err := redisstore.New(client, redisstore.Options{})
	if err != nil {
		return 0, err
	}
	defer store.Close()
	locks, err := redlatch.New(store, config)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, locks.Close(ctx)) }()
	if err := client.Del(ctx, ordersKey).Err(); err != nil {
		return 0, err
	}

	// Redis runs a guarded script only while the lock is held, so a buyer that pauses after
	// checking the stock cannot add its order late.
	addOrder := store.NewGuard(`return redis.call('SADD', KEYS[1], ARGV[1])`)
	buy := func(buyer int) error {
		err := locks.Do(ctx, "examples/sale", redlatch.Options{}, func(ctx context.Context, held *redlatch.Held) error {
			orders, err := client.SCard(ctx, ordersKey).Result()
			if err != nil || orders >= stock {
				return err
			}
			_, err = addOrder.Run(ctx, held, []string{ordersKey}, buyer)
			return err
		})
		if errors.Is(err, redlatch.ErrNotReleased) {
			return nil // The purchase is complete, and the lock will expire.
		}
		return err
	}

	errs := make([]error, buyers)
	var requests sync.WaitGroup
	for buyer := range buyers {
		requests.Go(func() { errs[buyer] = buy(buyer) })
	}
	requests.Wait()
	if err := errors.Join(errs...); err != nil {
		return 0, err
	}
	return client.SCard(ctx, ordersKey).Result()
}
