//go:build unix

package main

import (
	"context"
	"errors"
	"sync"
	"time"
)

// idleWaiters measures the server load from goroutines that wait for a lock that stays held.
func idleWaiters(goroutines int) scenario {
	return scenario{columns: []metric{perSecond, cpuPerSecond, failed}, base: redisLock, open: func(s server) (all []contender, err error) {
		for _, lib := range waiting() {
			one, err := lib.connect(s, 1)
			if err != nil {
				return nil, err
			}
			all = append(all, contender{lib.name, func(d time.Duration) (figures, error) { return s.wait(one[0], goroutines, d) }})
		}
		return all, nil
	}}
}

func (s server) wait(l locker, goroutines int, d time.Duration) (figures, error) {
	unlock, err := l.Lock(context.Background(), "held")
	if err != nil {
		return figures{failed: float64(goroutines)}, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	got := make(chan error, goroutines)
	var waiters sync.WaitGroup
	for range goroutines {
		waiters.Go(func() {
			if _, err := l.Lock(ctx, "held"); err == nil {
				got <- errOverlap
			}
		})
	}
	<-time.After(d) // Exclude the initial requests from the measurement.
	before, began := s.usage(), time.Now()
	<-time.After(d)
	after, took := s.usage(), time.Since(began).Seconds()
	cancel()
	waiters.Wait()
	close(got)
	return figures{
		perSecond:    float64(after.commands-before.commands) / took,
		cpuPerSecond: float64(after.cpu-before.cpu) / took,
		failed:       float64(len(got)),
	}, errors.Join(<-got, unlock())
}
