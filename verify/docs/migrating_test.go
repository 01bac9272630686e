package docs

import (
	"errors"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/redisstore"
)

// The example in docs/migrating.md must use the other library's keys.
func TestMigrationExampleSharesLocks(t *testing.T) {
	client := redis.NewClient(&redis.Options{Addr: servertest.Redis(t, servertest.RedisConfig{}).Addr(), ReadTimeout: servertest.Patience})
	defer client.Close()
	store, err := redisstore.New(client, redisstore.Options{
		KeyTemplate: "{name}", // keep the existing keys
		Foreign:     true,     // leave gaps for clients that poll; remove it after the migration
	})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	locks, err := redlatch.New(store, redlatch.Config{OnUnavailable: redlatch.Wait})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = locks.Close(t.Context()) }()

	if _, err := locks.Lock(t.Context(), "orders/42", redlatch.Options{TTL: time.Hour}); err != nil {
		t.Fatal(err)
	}
	if _, err := redislock.Obtain(t.Context(), client, "orders/42", time.Hour, nil); !errors.Is(err, redislock.ErrNotObtained) {
		t.Errorf("Obtain = %v, want ErrNotObtained", err)
	}
}
