//go:build unix && proof

package failover

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// A lock is released after replication stops, and a replica is then promoted. Without waiting for
// replicas, Unlock succeeds but the lock reappears for the rest of its lease. In strict mode,
// Unlock succeeds only after the new master has applied it.
func TestStrictReleaseSurvivesFailover(t *testing.T) {
	t.Parallel()
	for name, strict := range map[string]bool{"waiting for all replicas": true, "waiting for none": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servers := servertest.Sentinel(t, servertest.ReplicatedConfig{})
			sc := &scenario{Strict: strict, Log: t.Logf, servers: servers}
			p, err := sc.throughSentinels()
			if err != nil {
				t.Fatal(err)
			}
			defer p.close()
			held, err := p.TryLock(t.Context(), "x", redlatch.Options{TTL: time.Minute})
			if err != nil {
				t.Fatal(err)
			}
			master := servers.Master()
			servers.Copied()
			servers.Cut(master)
			released := make(chan error, 1)
			go func() {
				err := held.Unlock()
				for end := time.Now().Add(time.Minute); err != nil && time.Now().Before(end); {
					t.Log("retrying: ", err)
					err = held.Unlock()
				}
				released <- err
			}()
			servertest.Eventually(t, 5*time.Second, "the release on the old master", func() bool {
				n, err := master.Do("EXISTS", "lock:x")
				return n == int64(0) && err == nil
			})
			servers.FailOver()
			if err := <-released; err != nil {
				t.Fatal(err)
			}
			back, err := servers.Master().Do("EXISTS", "lock:x")
			switch {
			case err != nil:
				t.Fatal(err)
			case strict && back != int64(0):
				t.Error("Unlock succeeded but the lock exists on the new master")
			case !strict && back != int64(1):
				t.Error("the lock did not reappear; the scenario is ineffective")
			}
		})
	}
}
