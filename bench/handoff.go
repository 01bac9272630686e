//go:build unix

package main

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/redisstore"
)

const defaultOptions = "default options"

// handoffOptions measures how per-request options and calls affect local handoff.
func handoffOptions(goroutines int) scenario {
	variants := []library{
		{name: defaultOptions, open: openRedlatch},
		{name: "a Note and Labels per request", open: variant{describe: true}.open},
		{name: "one Guard script per hold", open: variant{guard: true}.open},
		{name: "Token called for each hold", open: variant{token: true}.open},
	}
	return scenario{columns: withCost(rate), base: defaultOptions, open: each(variants, 1, load{name: "one", workers: goroutines})}
}

// A variant selects the extra work of each request.
type variant struct{ describe, guard, token bool }

type variantLocker struct {
	*redlatchLocker
	variant

	script   *redisstore.Guard
	requests atomic.Int64
}

func (v variant) open(addr string) (locker, error) {
	client := newClient(addr)
	store, err := redisstore.New(client, redisstore.Options{})
	if err != nil {
		return nil, err
	}
	l, err := onStore(store, redlatch.Options{}, client)
	return &variantLocker{redlatchLocker: l, variant: v, script: store.NewGuard("return 1")}, err
}

func (l *variantLocker) Lock(ctx context.Context, name string) (func() error, error) {
	var options redlatch.Options
	if l.describe {
		id := strconv.FormatInt(l.requests.Add(1), 10)
		options.Note, options.Labels = "request "+id, map[string]string{"request": id}
	}
	held, err := l.locks.Lock(ctx, name, options)
	if err != nil {
		return nil, err
	}
	if l.token {
		_ = held.Token()
	}
	if l.guard {
		if _, err := l.script.Run(ctx, held, nil); err != nil {
			return nil, errors.Join(err, held.Unlock())
		}
	}
	return held.Unlock, nil
}
