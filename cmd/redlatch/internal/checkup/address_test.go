package checkup

import (
	"context"
	"testing"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/opener"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

// A fakeConnection leads to a shared store, or to a server that has never stored a lock.
type fakeConnection struct {
	driver.Store
	uninitialized bool
}

func (c fakeConnection) Join(ctx context.Context, name string, claim lease.Claim) (lease.Standing, error) {
	if c.uninitialized {
		return lease.Standing{}, errUninitialized
	}
	return c.Store.Join(ctx, name, claim)
}

func (fakeConnection) Close() error { return nil }

func TestAddressTellsAFirstJobFromASecondServer(t *testing.T) {
	for _, tt := range []struct {
		name          string
		uninitialized func(connection int) bool
		want          Result
	}{
		{"the first job creates the table during the check", func(n int) bool { return n <= 3 }, OK},
		{"every other connection lacks the table", func(n int) bool { return n%2 == 1 }, Fail},
	} {
		store, opened := memstore.New(), 0
		got := Address(t.Context(), func() (*opener.Conn, error) {
			opened++
			return &opener.Conn{Store: fakeConnection{store, tt.uninitialized(opened)}}, nil
		})
		if got.Result != tt.want {
			t.Errorf("%s: got %+v, want %v", tt.name, got, tt.want)
		}
	}
}
