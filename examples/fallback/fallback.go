// Package fallback keeps work running on one host while the store is down. Copy it into your program.
//
// Use it only if running twice, on two hosts, is better than not running.
package fallback

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
)

// Locker combines a lock on this host with a distributed lock.
type Locker struct {
	Local  *redlatch.Locker // on a filestore that all processes of this host use
	Shared *redlatch.Locker // on the remote store
}

// Do calls work under the local lock. It also holds the shared lock, unless the store is down.
//
// Set o.RetryFor to outlast a restart of the store. o.MaxWait applies to each of the two locks.
// Do rejects o.MaxHold, because the local lock also covers the wait for the shared one.
func (l Locker) Do(ctx context.Context, name string, o redlatch.Options, work func(context.Context) error) (err error) {
	if o.MaxHold != 0 {
		return fmt.Errorf("%w: MaxHold cannot apply to both locks; limit the work with context.WithTimeout", redlatch.ErrInvalid)
	}
	o.MayFallBack = true
	localOptions := o
	localOptions.HoldAtLeast = 0 // only work that falls back seals the local lock
	local, err := l.Local.Lock(ctx, name, localOptions)
	if err != nil {
		return err
	}
	var sealUntil time.Time
	defer func() {
		if releaseErr := release(local, sealUntil); releaseErr != nil {
			err = errors.Join(err, releaseErr)
		}
	}()
	ctx, cancel := local.ContextWith(ctx)
	defer cancel()

	started := false // the work and the release can return ErrUnavailable too
	err = l.Shared.Do(ctx, name, o, func(ctx context.Context, _ *redlatch.Held) error {
		started = true
		return work(ctx)
	})
	isOutage := errors.Is(err, redlatch.ErrUnavailable) && driver.Outage(err) // and not only a slow or busy store
	if started || !isOutage || ctx.Err() != nil {
		return err
	}
	slog.WarnContext(ctx, "locked on this host only", "lock", name, "error", err)
	sealUntil = time.Now().Add(o.HoldAtLeast)
	return work(ctx)
}

// release releases held. If sealUntil is in the future, the name stays blocked until then.
func release(held *redlatch.Held, sealUntil time.Time) error {
	if left := time.Until(sealUntil); left > 0 {
		return held.Seal(left, "")
	}
	return held.Unlock()
}
