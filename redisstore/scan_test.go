//go:build unix

package redisstore

import (
	"slices"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/lease"
)

func TestScanListsOtherLibrariesLocks(t *testing.T) {
	t.Parallel()
	server, o := serve(t), Options{Scan: true}
	as(t, server, "scanner", needed(t, o)...)
	for kind, s := range map[string]*Store{
		"least privilege": storeWith(t, &redis.Options{Addr: server.Addr(), Username: "scanner", Password: "secret"}, o),
		"template":        newStore(t, server.Addr(), Options{Scan: true, KeyTemplate: "app:{name}:lock"}),
		"cluster":         clusterStore(t, sharedCluster(t), o),
	} {
		base := ownName()
		prefix := base + "[*] "
		want := []string{prefix + "a", prefix + "b", prefix + "c", prefix + "{own}"}
		join(t, s, want[3], claim(long), lease.Held)
		for _, name := range []string{want[0], want[1], want[2], base + "[*]-other"} {
			if err := s.client.Set(t.Context(), s.keys.lock(name), "token", long).Err(); err != nil {
				t.Fatal(err)
			}
		}
		var got []string
		for name, err := range s.Names(t.Context(), prefix) {
			if err != nil {
				t.Fatalf("%s: %v", kind, err)
			}
			got = append(got, name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: Names = %q, want %q", kind, got, want)
		}
	}
}
