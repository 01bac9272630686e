//go:build unix

package etcdstore

import (
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// The subtests share a server, which takes longer to start than they take to run.
func TestLockDependsOnlyOnItsOwnKeys(t *testing.T) {
	t.Parallel()
	client := newClient(t, servertest.Etcd(t, servertest.EtcdConfig{}).Addrs()...)
	s := newStore(t, client)

	t.Run("a prefix of a held name is free", func(t *testing.T) {
		for _, name := range []string{"path/1", "path2", "pathology", "path", "pat"} {
			c := claim(long)
			c.NoWait = true
			join(t, s, name, c, lease.Held)
		}
	})
	t.Run("a late copy of a release does not remove the next hold", func(t *testing.T) {
		old, next := claim(long), claim(long)
		join(t, s, "late", old, lease.Held)
		leave(t, s, "late", old, lease.Held)
		st := join(t, s, "late", next, lease.Held)
		leave(t, s, "late", old, lease.Gone)
		renew(t, s, "late", next, st.Ticket, lease.Held)
	})
	t.Run("a foreign key is reported", func(t *testing.T) {
		key := string(s.keyspace("stray")) + claimKind + "test"
		if _, err := client.Put(testContext(t), key, "1"); err != nil {
			t.Fatal(err)
		}
		_, err := s.Join(testContext(t), "stray", claim(long))
		kind, known := faultKind(err)
		if !known || kind != driver.Misplaced || !strings.Contains(err.Error(), `"redlatch/stray\x00ctest", which has no lease`) {
			t.Errorf("error %v, want one that reports the key and its missing lease", err)
		}
	})
	t.Run("two handles on one client exclude each other", func(t *testing.T) {
		join(t, s, "handles", claim(long), lease.Held)
		for _, other := range []*Store{s, newStore(t, client)} {
			c := claim(long)
			c.NoWait = true
			join(t, other, "handles", c, lease.Busy)
		}
	})
}

// The server is unresponsive for longer than the TTL, so the holder must detect the loss by its own
// clock.
func TestHolderDetectsUnresponsiveServer(t *testing.T) {
	t.Parallel()
	server := servertest.Etcd(t, servertest.EtcdConfig{})
	locks, err := redlatch.New(newStore(t, newClient(t, server.Addrs()...)), redlatch.Config{OnUnavailable: redlatch.Wait})
	if err != nil {
		t.Fatal(err)
	}
	held, err := locks.Lock(testContext(t), "x", redlatch.Options{TTL: 3 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	server.Members[0].Pause()
	select {
	case <-held.Context().Done():
	case <-testContext(t).Done():
		t.Error("the hold did not end when its lease expired")
	}
	server.Members[0].Resume()
	again, err := locks.Lock(testContext(t), "x", redlatch.Options{})
	if err != nil {
		t.Fatalf("after the server resumed: %v", err)
	}
	if err := again.Unlock(); err != nil {
		t.Error(err)
	}
}
