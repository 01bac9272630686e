package zkstore

import (
	"sync"
)

// forEach calls f for each item, with limited concurrency, and waits for all calls.
func forEach[T any](items []T, f func(int, T)) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, concurrency)
	for i, item := range items {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			f(i, item)
		})
	}
	wg.Wait()
}

// A sharedCall lets concurrent callers share one request and its error. Behind a mutex, they would
// time out one after another during an outage.
type sharedCall struct {
	mu       sync.Mutex
	inFlight func() error
}

// until calls f, or waits for the call in flight, until done reports true or a call fails.
func (c *sharedCall) until(done func() bool, f func() error) error {
	for !done() {
		c.mu.Lock()
		if c.inFlight == nil {
			c.inFlight = sync.OnceValue(func() error {
				defer c.reset()
				if done() {
					return nil
				}
				return f()
			})
		}
		wait := c.inFlight
		c.mu.Unlock()
		if err := wait(); err != nil {
			return err
		}
	}
	return nil
}

func (c *sharedCall) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.inFlight = nil
}
