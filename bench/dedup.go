//go:build unix

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/once"
)

const (
	handWritten = "hand-written"
	dedupWindow = 24 * time.Hour
)

// A dedupCall is what a service does with each event.
type dedupCall int

const (
	markEvent dedupCall = iota // records the event, and then handles it
	runOnce                    // holds a lock while it handles the event, and then records it
)

// A deduplicator is a locker whose Lock handles a new event, whatever the name is.
type deduplicator struct {
	handle func(ctx context.Context, key string) (first bool, err error)
	close  func()
}

func (d deduplicator) Lock(ctx context.Context, _ string) (func() error, error) {
	first, err := d.handle(ctx, "events/"+rand.Text())
	if err == nil && !first {
		err = errors.New("a new event was reported as a duplicate")
	}
	return func() error { return nil }, err
}

func (d deduplicator) Close() { d.close() }

// withRedlatch returns the library that makes the call on the Locker that open returns.
func (c dedupCall) withRedlatch(open func(string) (locker, error)) library {
	return library{name: ours, open: func(addr string) (locker, error) {
		l, err := open(addr)
		if err != nil {
			return nil, err
		}
		locks, window := l.(*redlatchLocker).locks, once.Every(dedupWindow)
		return deduplicator{close: l.Close, handle: func(ctx context.Context, key string) (bool, error) {
			if c == markEvent {
				return once.Mark(ctx, locks, key, window)
			}
			_, err := once.Do(ctx, locks, key, window, once.Options{}, func(context.Context, *redlatch.Held) (string, error) { return "", nil })
			return true, err
		}}, nil
	}}
}

var compareFinish = redis.NewScript(`if redis.call("GET", KEYS[1]) == ARGV[1] then redis.call("SET", KEYS[1], "done", "PX", ARGV[2]) return 1 end return 0`)

func (c dedupCall) openRedis(addr string) (locker, error) {
	client := newClient(addr)
	return deduplicator{close: func() { _ = client.Close() }, handle: func(ctx context.Context, key string) (bool, error) {
		if c == markEvent {
			return client.SetNX(ctx, key, "1", dedupWindow).Result()
		}
		token := rand.Text()
		if first, err := client.SetNX(ctx, key, token, ttl).Result(); !first {
			return false, err
		}
		return compareFinish.Run(ctx, client, []string{key}, token, dedupWindow.Milliseconds()).Bool()
	}}, nil
}

func (c dedupCall) openPostgres(url string) (locker, error) {
	pool, err := pgxpool.New(context.Background(), url)
	if err != nil {
		return nil, err
	}
	_, err = pool.Exec(context.Background(), "CREATE TABLE IF NOT EXISTS seen (name text PRIMARY KEY, expires timestamptz, value text)")
	return deduplicator{close: pool.Close, handle: func(ctx context.Context, key string) (bool, error) {
		tag, err := pool.Exec(ctx, "INSERT INTO seen VALUES ($1, now() + interval '1 day') ON CONFLICT DO NOTHING", key)
		if c == runOnce && tag.RowsAffected() == 1 {
			tag, err = pool.Exec(ctx, "UPDATE seen SET value = 'done', expires = now() + interval '1 day' WHERE name = $1", key)
		}
		return tag.RowsAffected() == 1, err
	}}, err
}

// onRedis measures the call on a new server, because its records last for a day.
func (c dedupCall) onRedis(goroutines int) scenario {
	libs := []library{c.withRedlatch(openRedlatch), {name: handWritten, open: c.openRedis}}
	return scenario{columns: withCost(rate), base: handWritten, open: func(s server) ([]contender, error) {
		s, err := s.another(servertest.RedisConfig{})
		if err != nil {
			return nil, err
		}
		return each(libs, 1, load{workers: goroutines})(s)
	}}
}

func (c dedupCall) inPostgres(goroutines int) scenario {
	libs := []library{c.withRedlatch(openPgstore), {name: handWritten, open: c.openPostgres}}
	return scenario{columns: []metric{rate, waitP50, waitP99, failed}, base: handWritten, open: func(s server) ([]contender, error) {
		t, end := servertest.Alone()
		s.atEnd(end)
		s.addr = fmt.Sprint(servertest.DurablePostgres(t).URL(), "&pool_max_conns=", sqlPool)
		return s.contenders(libs, 1, load{workers: goroutines}, load.round)
	}}
}
