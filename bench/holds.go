//go:build unix

package main

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/redisstore"
)

// manyHolds measures the memory of a process that holds n locks, and how evenly it renews them.
func manyHolds(n int) scenario {
	return scenario{columns: []metric{bytes, renewals, busiest, failed}, base: ours, maxRounds: 1, open: func(s server) ([]contender, error) {
		own, err := s.another(servertest.RedisConfig{}) // Stopping it discards the locks.
		if err != nil {
			return nil, err
		}
		return []contender{{ours, func(d time.Duration) (figures, error) { return holdMany(own.addr, n, d) }}}, nil
	}}
}

// holdMany counts renewals for 20 rounds, which by default is one renewal period.
func holdMany(addr string, n int, d time.Duration) (figures, error) {
	client := newClient(addr)
	defer client.Close()
	store, err := redisstore.New(client, redisstore.Options{})
	if err != nil {
		return nil, err
	}
	defer store.Close()
	var seen renewalHistogram
	locks, err := redlatch.New(store, redlatch.Config{KeepOnClose: true, OnUnavailable: redlatch.Wait, Observer: redlatch.Observer{
		Renewed: func(redlatch.Event) { seen.renewed() },
		Lost:    func(redlatch.Event) { seen.lost.Add(1) },
	}})
	if err != nil {
		return nil, err
	}
	defer func() { _ = locks.Close(context.Background()) }() // The locks disappear with the server.

	before := memory()
	held, err := acquireAll(locks, n)
	if err != nil {
		return nil, err
	}
	f := figures{bytes: (memory() - before) / float64(n)}
	window := 20 * d
	<-time.After(window) // Skip the first renewals, which follow the burst of acquisitions.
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

func acquireAll(locks *redlatch.Locker, n int) ([]*redlatch.Held, error) {
	held := make([]*redlatch.Held, n)
	_, err := parallel(n, 64, func(i int) (err error) {
		held[i], err = locks.Lock(context.Background(), fmt.Sprint("hold/", i), redlatch.Options{TTL: ttl})
		return err
	})
	return held, err
}

// memory returns the heap and stack bytes that this process uses.
func memory() float64 {
	runtime.GC()
	runtime.GC() // Freeing the contents of a sync.Pool takes two cycles.
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc + m.StackInuse)
}

// A renewalHistogram counts acknowledged renewals per interval.
type renewalHistogram struct {
	began atomic.Pointer[time.Time]
	each  time.Duration
	slots [20]atomic.Int64
	lost  atomic.Int64
}

func (d *renewalHistogram) open(window time.Duration) {
	now := time.Now()
	d.each = window / time.Duration(len(d.slots))
	d.began.Store(&now)
}

func (d *renewalHistogram) renewed() {
	if began := d.began.Load(); began != nil {
		if slot := int(time.Since(*began) / d.each); slot < len(d.slots) {
			d.slots[slot].Add(1)
		}
	}
}

func (d *renewalHistogram) count() (all, most int64) {
	for i := range d.slots {
		n := d.slots[i].Load()
		all, most = all+n, max(most, n)
	}
	return all, most
}
