// Command sqlworker runs a load on PostgreSQL or MySQL. Its argument is a sqlLoad in JSON. For each
// duration on its input, in nanoseconds, it runs one round and prints a sqlRound. It uses only
// released APIs, so that it builds in the tree of a release too.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch"
)

// The benchmark documents the fields of these two types.
type (
	sqlLoad struct {
		Address                          string
		HandWritten                      bool
		Clients, Goroutines, Pool, Names int
		Reuse                            bool
		Hold                             time.Duration
	}
	sqlRound struct {
		Locks, Requests, Failed int
		Took                    time.Duration
		Waits                   []time.Duration
	}
)

// A lockFunc waits for a lock, and returns a function that releases it.
type lockFunc func(ctx context.Context, name string) (unlock func() error, err error)

const warmUp = 200 * time.Millisecond // opens the connections and prepares the statements

func main() {
	var l sqlLoad
	check(json.Unmarshal([]byte(os.Args[1]), &l))
	var clients []lockFunc
	for range l.Clients {
		db := connect(l.Address, l.Pool)
		if l.HandWritten {
			clients = append(clients, handWritten(db))
			continue
		}
		locks := must(redlatch.New(db.store(), redlatch.Config{}))
		clients = append(clients, func(ctx context.Context, name string) (func() error, error) {
			held, err := locks.Lock(ctx, name, redlatch.Options{})
			return func() error { return held.Unlock() }, err
		})
	}
	l.run(clients, warmUp)
	fmt.Println("{}")
	for {
		var d time.Duration
		if _, err := fmt.Scan(&d); err != nil {
			return
		}
		check(json.NewEncoder(os.Stdout).Encode(l.run(clients, d)))
	}
}

var names atomic.Int64

func newName() string { return fmt.Sprint("order/", names.Add(1)) }

func (l sqlLoad) name(goroutine int) string {
	switch {
	case l.Names > 0:
		return fmt.Sprint("shared/", rand.IntN(l.Names))
	case l.Reuse:
		return fmt.Sprint("own/", goroutine)
	}
	return newName()
}

func (l sqlLoad) run(clients []lockFunc, d time.Duration) (r sqlRound) {
	start, before := time.Now(), requests.Load()
	var mu sync.Mutex
	var work sync.WaitGroup
	for i := range l.Clients * l.Goroutines {
		work.Go(func() {
			waits, err := l.repeat(clients[i%l.Clients], i, start.Add(d))
			mu.Lock()
			defer mu.Unlock()
			r.Waits = append(r.Waits, waits...)
			if err != nil {
				log.Print(err)
				r.Failed++
			}
		})
	}
	work.Wait()
	r.Locks, r.Took, r.Requests = len(r.Waits), time.Since(start), int(requests.Load()-before)
	return r
}

// repeat acquires and releases locks until end.
func (l sqlLoad) repeat(lock lockFunc, goroutine int, end time.Time) (waits []time.Duration, err error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	for requested := time.Now(); requested.Before(end); requested = time.Now() {
		unlock, err := lock(ctx, l.name(goroutine))
		if err != nil {
			return waits, err
		}
		waits = append(waits, time.Since(requested))
		time.Sleep(l.Hold)
		if err := unlock(); err != nil {
			return waits, err
		}
	}
	return waits, nil
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}
