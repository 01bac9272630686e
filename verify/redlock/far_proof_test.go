//go:build proof

package redlock

import (
	"context"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/relay"
	"github.com/redlatch/redlatch/quorum"
)

// Connecting, joining and checking durability take at least six trips, which at this latency exceed
// the timeout of one call. Package quorum tests this in virtual time; this test uses the real
// client.
func TestHighLatencyServers(t *testing.T) {
	var far []*relay.Relay
	for _, server := range servers(t, 3) {
		r := relay.Start(t, server.Addr())
		r.Delay(relay.Both, 80*time.Millisecond)
		far = append(far, r)
	}
	l := locker(t, far, quorum.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	held, err := l.Lock(ctx, "x", redlatch.Options{TTL: 10 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	if err := held.Unlock(); err != nil {
		t.Error(err)
	}
}
