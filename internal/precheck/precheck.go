// Package precheck has the checks that every store makes before it sends a request. Each error is a
// [driver.Fault].
package precheck

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redlatch/redlatch/driver"
)

// ErrClosed is the error of a request to a closed Store. It is not an outage.
var ErrClosed error = &driver.Fault{Kind: driver.Unavailable, Err: errors.New("the store is closed"), Unrecognized: true, Closed: true}

// TTL returns an error if ttl is below the store's minimum.
func TTL(ttl, minimum time.Duration) error {
	if ttl < minimum {
		return &driver.Fault{Kind: driver.Refused, Err: fmt.Errorf("TTL %v is too short: use at least %v", ttl, minimum)}
	}
	return nil
}

// Context returns an error if ctx has ended.
func Context(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return &driver.Fault{Kind: driver.Unavailable, Err: err}
	}
	return nil
}

// Open returns ErrClosed if store, a context that the Store's Close cancels, has ended. Otherwise it
// checks ctx.
func Open(ctx, store context.Context) error {
	if store.Err() != nil {
		return ErrClosed
	}
	return Context(ctx)
}
