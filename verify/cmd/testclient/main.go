// Testclient calls the Go library on the store at REDLATCH_URL, for tests in other languages.
//
//	testclient run NAME COMMAND   run a shell command under a lock
//	testclient once NAME VALUE    complete a job once per hour and print the stored value
//	testclient fill NAME VALUE    fill a cache for an hour and print the cached value
//	testclient mark NAME          mark a name for an hour and print whether this call was first
//
//	testclient cache-text NAME VALUE   like fill, with the Redis server as the application's cache
//	testclient cache-json NAME VALUE   the same for a JSON value
//	testclient hold-all NAME NAME      print the fences of both locks and hold them until the input ends
//	testclient lead NAME               print the fence of each term until the input ends
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/elect"
	"github.com/redlatch/redlatch/flight"
	"github.com/redlatch/redlatch/once"
	_ "github.com/redlatch/redlatch/redisstore/redisurl"
	"github.com/redlatch/redlatch/stores"
)

func main() {
	flag.Parse()
	ctx := context.Background()
	store, err := stores.Open(ctx, "env:REDLATCH_URL", stores.Options{})
	if err != nil {
		log.Fatal(err)
	}
	locks, err := redlatch.New(store, redlatch.Config{})
	if err != nil {
		log.Fatal(err)
	}
	result, err := call(ctx, locks, flag.Arg(0), flag.Arg(1), flag.Arg(2))
	if err != nil && !errors.Is(err, once.ErrDone) {
		log.Fatal(err)
	}
	fmt.Print(result)
}

func call(ctx context.Context, locks *redlatch.Locker, op, name, arg string) (string, error) {
	switch op {
	case "run":
		return "", locks.Do(ctx, name, redlatch.Options{}, func(ctx context.Context, _ *redlatch.Held) error {
			return exec.CommandContext(ctx, "sh", "-c", arg).Run()
		})
	case "once":
		return once.Do(ctx, locks, name, once.Every(time.Hour), once.Options{}, func(context.Context, *redlatch.Held) (string, error) {
			return arg, nil
		})
	case "fill":
		group, err := flight.New(locks, flight.Options{})
		if err != nil {
			return "", err
		}
		return group.Do(ctx, name, time.Hour, func(context.Context) (string, error) { return arg, nil })
	case "mark":
		first, err := once.Mark(ctx, locks, name, once.Every(time.Hour))
		return strconv.FormatBool(first), err
	case "cache-text":
		return fillCache(ctx, locks, name, arg)
	case "cache-json":
		return fillCache(ctx, locks, name, json.RawMessage(arg))
	case "hold-all":
		all, err := locks.LockAll(ctx, []string{name, arg}, redlatch.Options{})
		if err != nil {
			return "", err
		}
		fmt.Println(all.Each()[0].Fence(), all.Each()[1].Fence())
		_, _ = io.Copy(io.Discard, os.Stdin)
		return "", all.Unlock()
	case "lead":
		go func() {
			log.Fatal(elect.Run(ctx, locks, name, elect.Options{}, func(ctx context.Context, held *redlatch.Held) error {
				fmt.Println(held.Fence())
				<-ctx.Done()
				return nil
			}))
		}()
		_, err := io.Copy(io.Discard, os.Stdin)
		return "", err
	}
	return "", fmt.Errorf("unknown operation %q", op)
}

func fillCache[T ~string | ~[]byte](ctx context.Context, locks *redlatch.Locker, name string, value T) (string, error) {
	o, err := redis.ParseURL(os.Getenv("REDLATCH_URL"))
	if err != nil {
		return "", err
	}
	group, err := flight.New(locks, flight.Options{})
	if err != nil {
		return "", err
	}
	cached := flight.WithCache[T](group, redisCache{redis.NewClient(o)})
	got, err := cached.Do(ctx, name, time.Hour, func(context.Context) (T, error) { return value, nil })
	return string(got), err
}

// redisCache implements flight.Cache.
type redisCache struct{ client *redis.Client }

func (c redisCache) Get(ctx context.Context, key string) ([]byte, error) {
	value, err := c.client.Get(ctx, key).Bytes()
	if errors.Is(err, redis.Nil) {
		return nil, nil
	}
	return value, err
}

func (c redisCache) Set(ctx context.Context, key string, value []byte, ttl time.Duration) error {
	return c.client.Set(ctx, key, value, ttl).Err()
}
