//go:build unix

package checkup

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func TestProbeRunsNothingIfMultiIsDenied(t *testing.T) {
	server := servertest.Redis(t, servertest.RedisConfig{})
	if _, err := server.Do("ACL", "SETUSER", "default", "-multi"); err != nil {
		t.Fatal(err)
	}
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), ReadTimeout: servertest.Patience})
	defer client.Close()
	if _, err := probeByTransaction(t.Context(), client, [][]string{{"SET", "lock:n", "x"}}); !refused(err) {
		t.Errorf("probeByTransaction = %v, want a denial", err)
	}
	if n, err := client.Exists(t.Context(), "lock:n").Result(); n != 0 || err != nil {
		t.Errorf("EXISTS = %d, %v; the probe must not write", n, err)
	}
}
