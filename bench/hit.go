//go:build unix

package main

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/flight"
)

const hitLifetime = time.Hour

type product struct{ ID, Cents int }

func loadProduct(context.Context) (product, error) { return product{ID: 42, Cents: 995}, nil }

// cacheHit compares a hit of flight.Cached with one GET, over a round trip of 1 ms.
func cacheHit(stale time.Duration) scenario {
	openCached := func(addr string) (locker, error) {
		l, err := openRedlatch(addr)
		if err != nil {
			return nil, err
		}
		group, err := flight.New(l.(*redlatchLocker).locks, flight.Options{Stale: stale})
		if err != nil {
			l.Close()
			return nil, err
		}
		client := newClient(addr)
		cached := flight.WithCache[product](group, redisCache{client})
		read := func(ctx context.Context, key string) error {
			_, err := cached.Do(ctx, key+"/"+stale.String(), hitLifetime, loadProduct)
			return err
		}
		return cacheReader{read: read, close: func() { l.Close(); _ = client.Close() }}, nil
	}
	libs := []library{{name: ours, open: openCached}, {name: handWritten, open: openPlainCache}}
	return withLatency(time.Millisecond, scenario{columns: withCost(rate), base: handWritten, open: each(libs, 1, load{workers: 1})})
}

func openPlainCache(addr string) (locker, error) {
	cache := redisCache{newClient(addr)}
	read := func(ctx context.Context, key string) error {
		data, err := cache.Get(ctx, key)
		switch {
		case err != nil:
			return err
		case data == nil:
			return cache.Set(ctx, key, []byte(`{"ID":42,"Cents":995}`), hitLifetime)
		}
		return json.Unmarshal(data, new(product))
	}
	return cacheReader{read: read, close: func() { _ = cache.client.Close() }}, nil
}

// A cacheReader is a locker whose Lock reads a cached value.
type cacheReader struct {
	read  func(ctx context.Context, key string) error
	close func()
}

func (r cacheReader) Lock(ctx context.Context, name string) (func() error, error) {
	return func() error { return nil }, r.read(ctx, "hit/"+name)
}

func (r cacheReader) Close() { r.close() }

// redisCache is the adapter of examples/rediscache.
type redisCache struct{ client redis.UniversalClient }

func (c redisCache) Get(ctx context.Context, key string) ([]byte, error) {
	data, err := c.client.Get(ctx, key).Bytes()
	if errors.Is(err, redis.Nil) {
		return nil, nil
	}
	return data, err
}

func (c redisCache) GetMany(ctx context.Context, keys []string) ([][]byte, error) {
	found, err := c.client.MGet(ctx, keys...).Result()
	values := make([][]byte, len(found))
	for i, value := range found {
		if text, ok := value.(string); ok {
			values[i] = []byte(text)
		}
	}
	return values, err
}

func (c redisCache) Set(ctx context.Context, key string, value []byte, ttl time.Duration) error {
	return c.client.Set(ctx, key, value, ttl).Err()
}
