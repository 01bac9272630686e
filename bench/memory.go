//go:build unix

package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// residualMemory measures the Redis memory still in use settle after n distinct names were each
// acquired and released.
func residualMemory(n int, settle time.Duration) scenario {
	return scenario{columns: []metric{memoryLeft, failed}, base: ours, maxRounds: 1, open: func(s server) ([]contender, error) {
		own, err := s.another(servertest.RedisConfig{})
		if err != nil {
			return nil, err
		}
		// Redis allocates a latency histogram for each command on first use. That is not lock data.
		if _, err := own.Do("CONFIG", "SET", "latency-tracking", "no"); err != nil {
			return nil, err
		}
		return []contender{{ours, func(time.Duration) (figures, error) {
			before := own.usedMemory()
			l, err := openRedlatch(own.addr)
			if err != nil {
				return nil, err
			}
			failures, err := parallel(n, 64, func(i int) error {
				unlock, err := l.Lock(context.Background(), fmt.Sprint("order:", i))
				if err != nil {
					return err
				}
				return unlock()
			})
			l.Close() // Connection buffers are not lock data either.
			time.Sleep(settle)
			return figures{memoryLeft: own.usedMemory() - before, failed: failures}, err
		}}}, nil
	}}
}

func (s server) usedMemory() float64 {
	used, _ := strconv.ParseFloat(s.Info("memory")["used_memory"], 64) // every server reports it
	return used
}
