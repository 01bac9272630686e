// Package hookstore wraps a store so that tests can count, delay, fail or repeat its calls.
package hookstore

import (
	"context"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// A Call is an intercepted Join, Leave or Inspect.
type Call struct {
	Method string
	Name   string
	Send   func() error // passes the call to the store; the caller receives the last response
}

// A Hook handles a call. If it returns an error, the response is discarded.
type Hook func(ctx context.Context, c Call) error

// New returns a store that passes every Join, Leave and Inspect to hook.
func New(s driver.Store, hook Hook) driver.Store { return &store{s, hook} }

// Before returns a store that calls f before each call, with its number. The first is 1. The store
// is not safe for concurrent use.
func Before(s driver.Store, f func(n int)) driver.Store {
	n := 0
	return New(s, func(_ context.Context, c Call) error {
		n++
		f(n)
		return c.Send()
	})
}

type store struct {
	driver.Store

	hook Hook
}

func (s *store) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	return intercept(ctx, s.hook, "Join", name, func() (lease.Standing, error) { return s.Store.Join(ctx, name, c) })
}

func (s *store) Leave(ctx context.Context, name, id string, ticket uint64, seal lease.Seal) (lease.Standing, error) {
	return intercept(ctx, s.hook, "Leave", name, func() (lease.Standing, error) { return s.Store.Leave(ctx, name, id, ticket, seal) })
}

func (s *store) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	return intercept(ctx, s.hook, "Inspect", name, func() (lease.Queue, error) { return s.Store.Inspect(ctx, name) })
}

func intercept[T any](ctx context.Context, hook Hook, method, name string, send func() (T, error)) (T, error) {
	var response, zero T
	err := hook(ctx, Call{method, name, func() (err error) {
		response, err = send()
		return err
	}})
	if err != nil {
		return zero, err
	}
	return response, nil
}
