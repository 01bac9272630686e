// Testclient calls the Go library on the store at REDLATCH_URL, for tests in other languages.
//
//	testclient run NAME COMMAND   run a shell command under a lock
//	testclient once NAME VALUE    complete a job once per hour and print the stored value
//	testclient fill NAME VALUE    fill a cache for an hour and print the cached value
//	testclient mark NAME          mark a name for an hour and print whether this call was first
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os/exec"
	"strconv"
	"time"

	"github.com/redlatch/redlatch"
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
	}
	return "", fmt.Errorf("unknown operation %q: use run, once, fill or mark", op)
}
