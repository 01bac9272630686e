package pgstore

import (
	"testing"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/drivertest"
)

func TestConformance(t *testing.T) { conformance(t, postgres.URL(), Options{}) }

func conformance(t *testing.T, address string, o Options) {
	drivertest.Run(t, "pgstore", func(t *testing.T) func() driver.Store {
		pool := newPool(t, address)
		return func() driver.Store { return storeOn(t, pool, o) }
	})
}
