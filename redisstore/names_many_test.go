package redisstore

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

// Names must not scan the keyspace.
func TestNamesCostIsIndependentOfOtherKeys(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{Lines: []string{"enable-debug-command yes"}})
	s := newStore(t, server.Addr(), Options{})
	const locks, others = 100, 20_000
	for i := range locks {
		join(t, s, fmt.Sprint("job/", i), claim(long), lease.Held)
	}
	other := newStore(t, server.Addr(), Options{})
	list := func() (commands map[string]int) {
		t.Helper()
		names := 0
		eventually(t, "all names", func() bool {
			names = 0
			mustDo(t, server, "CONFIG", "RESETSTAT")
			for name, err := range other.Names(t.Context(), "job/") {
				if err != nil {
					t.Fatal(err)
				}
				if q, err := other.Inspect(t.Context(), name); err != nil || len(q.Holders()) != 1 {
					t.Fatalf("%q: %v, error %v", name, q.Holders(), err)
				}
				names++
			}
			return names == locks
		})
		return server.CommandStats()
	}
	list() // loads the scripts
	before := list()
	mustDo(t, server, "DEBUG", "POPULATE", strconv.Itoa(others), "other", "16")
	after := list()
	for _, forbidden := range []string{"scan", "keys", "randomkey"} {
		if after[forbidden] > 0 {
			t.Errorf("%s was called %d times", forbidden, after[forbidden])
		}
	}
	for command, n := range after {
		if n > before[command]+20 { // allow for background renewals and record updates
			t.Errorf("%s was called %d times, without the other keys %d times", command, n, before[command])
		}
	}
}
