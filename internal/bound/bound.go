// Package bound makes a call return when its context ends, even if the client library keeps
// waiting.
package bound

import (
	"context"
	"time"
)

// Close calls f, which closes a resource, and waits for at most limit. If the server hangs, the
// resource is freed later by a timeout or when the process exits.
func Close(limit time.Duration, f func()) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	_, _ = Call(ctx, func() (struct{}, error) { f(); return struct{}{}, nil })
}

// Call calls f and returns when f returns or ctx ends. If ctx ends first, f continues in the
// background and may still take effect.
//
// go-redis checks ctx before sending a command and between attempts. Unless ContextTimeoutEnabled
// is set, it ignores ctx while reading a reply, so a call to a stalled server blocks for the whole
// read timeout. The pool limits the number of background calls: a sent command keeps its connection
// until that timeout, and the wait for a connection honors ctx. A stalled server therefore ties up
// at most one goroutine per pooled connection (10 per CPU by default), regardless of the number of
// callers.
//
// go-zookeeper takes no contexts. Its calls return when it detects a lost connection, after two
// thirds of the session timeout.
func Call[T any](ctx context.Context, f func() (T, error)) (T, error) {
	if ctx.Done() == nil {
		return f()
	}
	var none T
	if err := ctx.Err(); err != nil {
		return none, ctx.Err()
	}
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := f()
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}
