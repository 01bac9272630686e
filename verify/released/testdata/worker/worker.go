// Worker is a sample user program. Its goroutines contend for one lock until stdin is closed.
//
//	worker SERVER NAME GOROUTINES
//
// It prints a line with the fence after each acquisition and before each release. All workers share
// one pipe, which preserves the order of these lines.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/redisstore"
)

// The TTL far exceeds the timeout, so a caller never acquires the lock through expiry.
const (
	timeout = time.Minute
	ttl     = 10 * time.Minute
)

func main() {
	server, err := redis.ParseURL(os.Args[1])
	check(err)
	store, err := redisstore.New(redis.NewClient(server), redisstore.Options{})
	check(err)
	locks, err := redlatch.New(store, redlatch.Config{})
	check(err)
	goroutines, err := strconv.Atoi(os.Args[3])
	check(err)

	var over atomic.Bool
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		over.Store(true)
	}()
	var all sync.WaitGroup
	for i := range goroutines {
		all.Go(func() {
			for turn := 1; !over.Load(); turn++ {
				takeTurn(locks, fmt.Sprintf("%s/%d", os.Args[2], i), turn%8 == 0)
			}
		})
	}
	all.Wait()
	check(locks.Close(context.Background()))
}

func takeTurn(locks *redlatch.Locker, who string, long bool) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	held, err := locks.Lock(ctx, "turns", redlatch.Options{TTL: ttl})
	check(err)
	fmt.Println("has", who, held.Fence())
	if long {
		time.Sleep(time.Millisecond)
	}
	fmt.Println("had", who, held.Fence())
	check(held.Unlock())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
