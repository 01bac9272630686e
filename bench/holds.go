//go:build unix

package main

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/servertest"
	"github.com/redlatch/redlatch/redisstore"
)

// manyHolds is about one process that holds so many locks: what they take of its memory, and whether it renews them evenly.
func manyHolds(n int) scenario {
	return scenario{columns: []metric{bytes, renewals, busiest, failed}, base: ours, most: 1, open: func(s server) ([]contender, error) {
		own, err := s.another(servertest.RedisConfig{}) // The locks go with it.
		if err != nil {
			return nil, err
		}
		return []contender{{ours, func(d time.Duration) (figures, error) { return holdMany(own.addr, n, d) }}}, nil
	}}
}

// holdMany counts renewals for 20 rounds: with the usual ones that is as long as it takes to renew each lock once.
func holdMany(addr string, n int, d time.Duration) (figures, error) {
	client := newClient(addr)
	defer client.Close()
	store, err := redisstore.New(client, redisstore.Options{})
	if err != nil {
		return nil, err
	}
	defer store.Close()
	var seen diary
	locks, err := redlatch.New(store, redlatch.Config{KeepOnClose: true, OnUnavailable: redlatch.Wait, Observer: redlatch.Observer{
		Renewed: func(redlatch.Event) { seen.renewed() },
		Lost:    func(redlatch.Event) { seen.lost.Add(1) },
	}})
	if err != nil {
		return nil, err
	}
	defer func() { _ = locks.Close(context.Background()) }() // They end with the server.

	before := memory()
	held, err := takeAll(locks, n)
	if err != nil {
		return nil, err
	}
	f := figures{bytes: (memory() - before) / float64(n)}
	window := 20 * d
	<-time.After(window) // The first renewals still show when the locks were taken.
	seen.open(window)
	<-time.After(window)
	all, most := seen.count()
	f[failed] = float64(seen.lost.Load())
	f[renewals] = float64(all) / window.Seconds()
	if all > 0 {
		f[busiest] = float64(most) * float64(len(seen.slots)) / float64(all)
	}
	runtime.KeepAlive(held)
	return f, nil
}

func takeAll(locks *redlatch.Locker, n int) ([]*redlatch.Held, error) {
	held := make([]*redlatch.Held, n)
	_, err := parallel(n, 64, func(i int) (err error) {
		held[i], err = locks.Lock(context.Background(), fmt.Sprint("hold/", i), redlatch.Options{TTL: ttl})
		return err
	})
	return held, err
}

// memory is what this process uses.
func memory() float64 {
	runtime.GC()
	runtime.GC() // The first one only empties the pools.
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc + m.StackInuse)
}

// A diary says when renewals were acknowledged.
type diary struct {
	began atomic.Pointer[time.Time]
	each  time.Duration
	slots [20]atomic.Int64
	lost  atomic.Int64
}

func (d *diary) open(window time.Duration) {
	now := time.Now()
	d.each = window / time.Duration(len(d.slots))
	d.began.Store(&now)
}

func (d *diary) renewed() {
	if began := d.began.Load(); began != nil {
		if slot := int(time.Since(*began) / d.each); slot < len(d.slots) {
			d.slots[slot].Add(1)
		}
	}
}

func (d *diary) count() (all, most int64) {
	for i := range d.slots {
		n := d.slots[i].Load()
		all, most = all+n, max(most, n)
	}
	return all, most
}
