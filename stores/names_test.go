package stores

import (
	"slices"
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

func TestListOptionsReachTheUnderlyingStore(t *testing.T) {
	store, err := Open(t.Context(), "file:"+t.TempDir(), Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	id := lease.NewID()
	if _, err := store.Join(t.Context(), "x", lease.Claim{ID: id, TTL: time.Hour}); err != nil {
		t.Fatal(err)
	}
	// A claim keeps a file open after Close, and Windows could then not remove the directory.
	defer func() {
		if _, err := store.Leave(t.Context(), "x", id, 0, lease.Seal{}); err != nil {
			t.Error(err)
		}
	}()
	var received []string
	receiver := &driver.Receiver{
		Receive:     func(name string, _ lease.Queue) { received = append(received, name) },
		Wants:       func(string) bool { return true },
		WantsExpiry: func(*lease.Queue) bool { return true },
	}
	for _, err := range driver.NamesWith(t.Context(), store, "", driver.ListOptions{Receiver: receiver}) {
		if err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(received, []string{"x"}) {
		t.Errorf("received the queues of %q, want that of x", received)
	}
}
