// Package quantile computes exact quantiles of durations. Unlike a mean, they expose tail latency.
package quantile

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// Spread is a list of durations in ascending order. The zero value is empty.
type Spread []time.Duration

// Of returns a sorted copy of times.
func Of(times []time.Duration) Spread { return slices.Sorted(slices.Values(times)) }

// At returns the nearest-rank quantile for q between 0 and 1. For 200 durations, At(0.99) is the
// 198th.
func (s Spread) At(q float64) time.Duration {
	if len(s) == 0 {
		return 0
	}
	n := int(math.Ceil(q * float64(len(s))))
	return s[min(max(n, 1), len(s))-1]
}

func (s Spread) String() string {
	at := func(q float64) time.Duration { return s.At(q).Round(10 * time.Microsecond) }
	return fmt.Sprintf("n %d, min %v, p1 %v, p50 %v, p99 %v, max %v", len(s), at(0), at(0.01), at(0.5), at(0.99), at(1))
}
