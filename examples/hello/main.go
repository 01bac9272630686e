// Hello takes one lock on a local Redis server. The tests of installation copy this file, so it
// imports no other module of redlatch than the root and redisstore.
package main

import (
	"context"
	"log"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/redisstore"
)

func main() {
	client := redis.NewClient(&redis.Options{Addr: "localhost:6379"})
	store, err := redisstore.New(client, redisstore.Options{})
	if err != nil {
		log.Fatal(err)
	}
	locks, err := redlatch.New(store, redlatch.Config{})
	if err != nil {
		log.Fatal(err)
	}
	err = locks.Do(context.Background(), "orders/42", redlatch.Options{}, func(ctx context.Context, held *redlatch.Held) error {
		log.Print("one worker at a time, fence ", held.Fence())
		return ctx.Err() // your work goes here; ctx ends if the lock is lost
	})
	if err != nil {
		log.Fatal(err)
	}
}
