// Package sale implements a correct flash sale. Buyers in several processes compete for limited
// stock, and exactly that many items are sold even if the lock is lost.
//
// The stock is protected by a script that checks and decrements it atomically and stores each
// request's result, which makes retries safe. The lock serializes buyers, and the guard rejects a
// buyer that has lost it.
package sale

import (
	"context"
	"errors"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/redisstore"
	"github.com/redlatch/redlatch/verify/client"
)

const (
	lock   = "sale/{42}" // the hash tag keeps all keys in one cluster slot
	Stock  = "stock:{42}"
	Orders = "orders:{42}"
)

// deduct sells one item for the request ARGV[1] and returns the remaining stock, or -1 if sold out.
// Repeating a request returns the same result.
const deduct = `
local before = redis.call('HGET', KEYS[2], ARGV[1])
if before then return tonumber(before) end
local left = tonumber(redis.call('GET', KEYS[1]) or '0') - 1
if left >= 0 then redis.call('SET', KEYS[1], left) else left = -1 end
redis.call('HSET', KEYS[2], ARGV[1], left)
return left`

// Shop is one process's client for the sale.
type Shop struct {
	c     *client.Client
	guard *redisstore.Guard

	// Unguarded selects an unsafe read-modify-write that relies only on the lock.
	Unguarded bool
}

// Open returns a Shop without contacting the server.
func Open(addr string) (*Shop, error) {
	c, err := client.New(addr, "shop", nil)
	if err != nil {
		return nil, err
	}
	return &Shop{c: c, guard: c.Store.NewGuard(deduct)}, nil
}

// Close closes the Shop's connections.
func (s *Shop) Close() { s.c.Close() }

// Buy buys one item for the request and reports whether one was available. It retries until the
// outcome is known or ctx is done.
func (s *Shop) Buy(ctx context.Context, request string) (bought bool, err error) {
	for ctx.Err() == nil {
		bought, err = s.try(ctx, request)
		if err == nil {
			return bought, nil
		}
		_ = client.Pause(ctx, 10*time.Millisecond)
	}
	return false, errors.Join(err, ctx.Err())
}

func (s *Shop) try(ctx context.Context, request string) (bought bool, err error) {
	err = s.c.Locks.Do(ctx, lock, redlatch.Options{TTL: 2 * time.Second}, func(ctx context.Context, held *redlatch.Held) error {
		if s.Unguarded {
			bought, err = s.buyUnguarded(ctx, request)
			return err
		}
		left, err := s.guard.Run(ctx, held, []string{Stock, Orders}, request)
		n, _ := left.(int64)
		bought = err == nil && n >= 0
		return err
	})
	return bought, err
}

func (s *Shop) buyUnguarded(ctx context.Context, request string) (bought bool, err error) {
	left, err := s.c.Redis.Get(ctx, Stock).Int()
	if err != nil || left == 0 {
		return false, err
	}
	if err := s.c.Redis.HSet(ctx, Orders, request, left-1).Err(); err != nil {
		return false, err
	}
	return true, s.c.Redis.Set(ctx, Stock, left-1, 0).Err()
}
