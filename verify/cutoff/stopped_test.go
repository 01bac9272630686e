//go:build unix

package cutoff

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/client"
)

// Unlock and Close return an error while the server is unresponsive, and the locks are released
// once it resumes.
func TestUnlockAndCloseOnAStoppedServer(t *testing.T) {
	client.Silence()
	server := servertest.Redis(t, servertest.RedisConfig{})
	open := func() *client.Client {
		c, err := client.New(server.Addr(), "holder", nil)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		return c
	}
	take := func(c *client.Client, name string) *redlatch.Held {
		ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
		defer cancel()
		held, err := client.Lock(ctx, c.Locks, name, redlatch.Options{TTL: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		return held
	}
	a, b := open(), open()
	unlocked, replayed, closed := take(a, "unlocked"), take(a, "replayed"), take(b, "closed")
	server.Stop()

	const timeout = 100 * time.Millisecond
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	if err := b.Locks.Close(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Close with %v: %v", timeout, err)
	}
	servertest.Eventually(t, servertest.Patience, "Close to end the hold", func() bool { return !closed.Valid() })

	if err := unlocked.Unlock(); !errors.Is(err, redlatch.ErrUnavailable) || errors.Is(err, redlatch.ErrLost) {
		t.Errorf("Unlock: %v", err)
	}

	late := make(chan error, 1)
	go func() { late <- client.Unlock(replayed) }()
	servertest.Eventually(t, servertest.Patience, "Unlock to end the hold", func() bool { return replayed.Context().Err() != nil })
	server.Continue()
	if err := <-late; err != nil {
		t.Errorf("Unlock while the server resumes: %v", err)
	}
	servertest.Eventually(t, servertest.Patience, "all locks to be released", func() bool {
		n, err := server.Do("EXISTS", "lock:unlocked", "lock:replayed", "lock:closed")
		return err == nil && n == int64(0)
	})
	if err := client.Unlock(unlocked); err != nil {
		t.Errorf("Unlock again: %v", err)
	}
}
