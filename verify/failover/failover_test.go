//go:build unix

package failover

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// quiet discards go-redis's log messages about the expected dial failures.
type quiet struct{}

func (quiet) Printf(context.Context, string, ...any) {}

func TestMain(m *testing.M) {
	redis.SetLogger(quiet{})
	os.Exit(m.Run())
}

// One failover to a stale replica. It is triggered manually and no lease expires, so a machine
// stall cannot affect the result.
func TestStrictFailoverPreservesState(t *testing.T) {
	servers := servertest.Sentinel(t, servertest.ReplicatedConfig{DownAfter: time.Hour})
	sc := &scenario{Strict: true, Log: t.Logf, servers: servers}
	var parties [2]party
	for i := range parties {
		p, err := sc.throughSentinels()
		if err != nil {
			t.Fatal(err)
		}
		defer p.close()
		parties[i] = p
	}
	a, b := parties[0], parties[1]
	lock := func(p party, name string) (*redlatch.Held, error) {
		return p.TryLock(t.Context(), name, redlatch.Options{TTL: time.Hour})
	}
	acquire := func(p party, name string) (held *redlatch.Held) {
		t.Helper()
		servertest.Eventually(t, servertest.Patience, name+" to be acquired", func() bool {
			var err error
			held, err = lock(p, name)
			return err == nil
		})
		return held
	}
	kept, released := acquire(a, "kept"), acquire(a, "released")

	old := servers.Master()
	servers.Cut(old)
	if _, err := lock(a, "late"); !errors.Is(err, redlatch.ErrUnavailable) {
		t.Errorf("unreplicated TryLock = %v, want ErrUnavailable", err)
	}
	unlocked := make(chan error, 1)
	go func() {
		err := released.Unlock()
		for end := time.Now().Add(2 * servertest.Patience); err != nil && time.Now().Before(end); {
			err = released.Unlock()
		}
		unlocked <- err
	}()
	servertest.Eventually(t, servertest.Patience, "the release on the old master", func() bool {
		n, err := old.Do("EXISTS", "lock:released")
		return n == int64(0) && err == nil
	})
	servers.FailOver()
	servers.Mend()

	servertest.Eventually(t, servertest.Patience, "a response from the new master", func() bool {
		_, err := lock(b, "kept")
		if err == nil {
			t.Fatal("lock has two holders")
		}
		return errors.Is(err, redlatch.ErrHeld)
	})
	if !kept.Valid() {
		t.Error("replicated hold was lost")
	}
	if err := <-unlocked; err != nil {
		t.Fatal(err)
	}
	if n, err := servers.Master().Do("EXISTS", "lock:released"); n != int64(0) || err != nil {
		t.Errorf("Unlock succeeded but the lock exists on the new master: %v, %v", n, err)
	}
	acquire(b, "late")
}
