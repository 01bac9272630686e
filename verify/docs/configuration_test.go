package docs

import (
	"context"
	"errors"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/stores"
)

// The example in docs/configuration.md.
var _ = func(ctx context.Context, job func(context.Context, *redlatch.Held) error) error {
	store, err := stores.Open(ctx, "env:REDLATCH_URL", stores.Options{})
	if err != nil {
		return err
	}
	defer store.Close()
	locks, err := redlatch.New(store, redlatch.Config{Prefix: "prod/"}) // like --namespace prod
	if err != nil {
		return err
	}
	err = locks.Do(ctx, "nightly/report", redlatch.Options{TTL: store.TTL()}, job)
	return errors.Join(err, locks.Close(ctx))
}
