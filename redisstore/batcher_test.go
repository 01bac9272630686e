package redisstore

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// hungBatcher returns a batcher whose first call hangs until the test ends, and a function that
// lists the sizes of the batches sent since.
func hungBatcher(t *testing.T) (b *batcher, sizes func() []int) {
	var mu sync.Mutex
	var sent []int
	b = newBatcher(t.Context().Done(), func(_ context.Context, batch []*request) {
		if batch[0].head == "hang" {
			<-t.Context().Done()
			return
		}
		mu.Lock()
		defer mu.Unlock()
		sent = append(sent, len(batch))
	})
	go b.do(&request{ctx: t.Context(), head: "hang"})
	synctest.Wait()
	return b, func() []int {
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(sent)
	}
}

func TestLoneRequestIsSentImmediatelyWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sent := make(chan context.Context, 1)
		start := time.Now()
		newBatcher(nil, func(ctx context.Context, _ []*request) { sent <- ctx }).do(&request{ctx: t.Context()})
		if got := <-sent; got != t.Context() || time.Since(start) != 0 {
			t.Errorf("sent after %v with context %v", time.Since(start), got)
		}
		time.Sleep(2 * senderIdle) // synctest fails the test if the idle sender remains
	})
}

func TestHungBatchDoesNotBlockLaterRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, sizes := hungBatcher(t)
		for range maxBatch + 3 {
			go b.do(&request{ctx: t.Context()})
			synctest.Wait()
		}
		time.Sleep(batchStall)
		if got, want := sizes(), []int{maxBatch, 3}; !slices.Equal(got, want) {
			t.Errorf("batch sizes = %v, want %v", got, want)
		}
	})
}

func TestCanceledRequestReturnsImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, sizes := hungBatcher(t)
		for id, timeout := range map[string]time.Duration{"queued": batchStall / 2, "hang": 2 * batchStall} {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			start := time.Now()
			if res := b.do(&request{ctx: ctx, head: id}); !errors.Is(res.err, context.DeadlineExceeded) || time.Since(start) != timeout {
				t.Errorf("%s: %v after %v", id, res.err, time.Since(start))
			}
			cancel()
			time.Sleep(time.Second)
		}
		if got := sizes(); len(got) > 0 {
			t.Errorf("a canceled request was sent: %v", got)
		}
	})
}

// A batch with another request would wait for a replica.
func TestCacheFillsHaveTheirOwnBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, sizes := hungBatcher(t)
		for _, fills := range []bool{true, false, true, false, true} {
			go b.do(&request{ctx: t.Context(), fills: fills})
			synctest.Wait()
		}
		time.Sleep(batchStall)
		if got, want := sizes(), []int{3, 2}; !slices.Equal(got, want) {
			t.Errorf("batch sizes = %v, want %v", got, want)
		}
	})
}
