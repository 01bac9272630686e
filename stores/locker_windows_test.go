package stores_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/memstore"
)

func memoryLocker(t *testing.T) *redlatch.Locker {
	t.Helper()
	locks, err := redlatch.New(memstore.New(), redlatch.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = locks.Close(context.Background()) })
	return locks
}

func TestOwnerNameHasNoDomain(t *testing.T) {
	if name := memoryLocker(t).Owner().Name; strings.Contains(name, `\`) || strings.HasPrefix(name, "@") {
		t.Errorf("owner name %q, want USER@HOST", name)
	}
}

// Such a lease can expire on a server before the holder's clock advances at all.
func TestLeaseShorterThanAClockTickIsRejected(t *testing.T) {
	_, err := memoryLocker(t).TryLock(t.Context(), "n", redlatch.Options{TTL: 15 * time.Millisecond})
	if !errors.Is(err, redlatch.ErrInvalid) || !strings.Contains(err.Error(), "drift") {
		t.Errorf("TryLock = %v, want ErrInvalid because of the drift", err)
	}
}
