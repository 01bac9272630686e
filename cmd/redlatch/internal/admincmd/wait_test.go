package admincmd

import (
	"context"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/memstore"
)

// lateListing is a store that lists nothing before a given time, as Redis does with a new lock.
type lateListing struct {
	driver.Store

	from time.Time
}

func (s lateListing) Names(ctx context.Context, prefix string) iter.Seq2[string, error] {
	if time.Now().Before(s.from) {
		return func(func(string, error) bool) {}
	}
	return s.Store.Names(ctx, prefix)
}

func TestWaitForPrefixFindsLockThatIsListedLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks, err := redlatch.New(lateListing{memstore.New(), time.Now().Add(500 * time.Millisecond)}, redlatch.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = locks.Close(context.Background()) }()
		if _, err := locks.TryLock(t.Context(), "a/x", redlatch.Options{}); err != nil {
			t.Fatal(err)
		}
		if l, err := firstRunning(t.Context(), locks, "a/"); err != nil || l.Name != "a/x" {
			t.Errorf("firstRunning = %q, %v; want a/x", l.Name, err)
		}
	})
}
