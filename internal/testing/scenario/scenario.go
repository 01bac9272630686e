// Package scenario runs one fixed sequence of lock operations for the tests of all observers.
package scenario

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/drivertest"
	"github.com/redlatch/redlatch/memstore"
)

// Run must be called in a synctest bubble. It makes these requests with ctx, as the owner "test":
//
//	0s  orders/1  acquired, and released after 2 s
//	0s  orders/1  times out after 2 s; whileWaiting is called during the wait
//	2s  "\xff"    invalid
//	2s  jobs/1    acquired, renewed late, and lost after 29.698 s because the store is unreachable
func Run(ctx context.Context, t *testing.T, observer redlatch.Observer, whileWaiting func()) {
	expect := func(err, want error) {
		t.Helper()
		if !errors.Is(err, want) {
			t.Fatalf("got error %v, want %v", err, want)
		}
	}
	store := drivertest.NewFaulty(memstore.New(), 1, drivertest.Faults{})
	locks, err := redlatch.New(store, redlatch.Config{Observer: observer, Owner: redlatch.Owner{Name: "test"}})
	expect(err, nil)
	defer func() { expect(locks.Close(ctx), nil) }()

	held, err := locks.Lock(ctx, "orders/1", redlatch.Options{})
	expect(err, nil)
	time.AfterFunc(time.Second, whileWaiting)
	_, err = locks.Lock(ctx, "orders/1", redlatch.Options{MaxWait: 2 * time.Second})
	expect(err, redlatch.ErrHeld)
	expect(held.Unlock(), nil)
	synctest.Wait()

	_, err = locks.Lock(ctx, "\xff", redlatch.Options{})
	expect(err, redlatch.ErrInvalid)

	held, err = locks.Lock(ctx, "jobs/1", redlatch.Options{})
	expect(err, nil)
	store.Set(drivertest.Faults{LoseRequest: 1})
	<-held.Context().Done()
	expect(held.Unlock(), redlatch.ErrLost)
}
