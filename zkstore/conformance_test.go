package zkstore_test

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/drivertest"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/zkstore"
)

// The sessions outlast every lease in the suite, so leases expire only because their Store removes them.
func TestConformance(t *testing.T) {
	drivertest.Run(t, "zkstore", func(t *testing.T) func() driver.Store {
		const session = 2 * time.Hour
		servers := servertest.ZooKeeper(t, servertest.ZooKeeperConfig{MaxSession: session}).Addrs()
		servers = append(servers, servers...) // tolerate a machine stall during one handshake
		return func() driver.Store {
			s, err := zkstore.New(servers, zkstore.Options{Session: session})
			if err != nil {
				t.Error(err)
			}
			return s
		}
	})
}
