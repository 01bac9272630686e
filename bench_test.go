package redlatch_test

import (
	"context"
	"testing"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

// nullStore grants every claim. Like a network client, it uses the Done channel of each context.
type nullStore struct{ driver.Store }

func (nullStore) Join(ctx context.Context, _ string, c lease.Claim) (lease.Standing, error) {
	ctx.Done()
	return lease.Standing{State: lease.Held, Ticket: 1, Asked: elapsed.Now(), Lease: c.TTL}, nil
}

func (nullStore) Leave(ctx context.Context, _, _ string, _ uint64, _ lease.Seal) (lease.Standing, error) {
	ctx.Done()
	return lease.Standing{State: lease.Held}, nil
}

// BenchmarkUncontended measures the Locker's own cost for one Lock and Unlock.
func BenchmarkUncontended(b *testing.B) {
	l, err := redlatch.New(nullStore{memstore.New()}, redlatch.Config{})
	if err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		if err := must(l.Lock(b.Context(), "orders/42", redlatch.Options{})).Unlock(); err != nil {
			b.Fatal(err)
		}
	}
	if err := l.Close(b.Context()); err != nil {
		b.Error(err)
	}
}
