package degrade_test

import (
	"testing"

	"github.com/redlatch/redlatch/degrade"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/drivertest"
	"github.com/redlatch/redlatch/memstore"
)

func TestConformance(t *testing.T) {
	drivertest.RunInBubble(t, "degrade", func(t *testing.T) func() driver.Store {
		primary, local := memstore.New(), memstore.New()
		return func() driver.Store { return open(t, primary, local) }
	})
}

func open(t *testing.T, primary, local driver.Store) *degrade.Store {
	t.Helper()
	s, err := degrade.New(primary, local, degrade.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestNoticesOfBothStoresAreForwarded(t *testing.T) {
	drivertest.CheckWrapper(t, memstore.New(), func(s driver.Store) driver.Store { return open(t, s, memstore.New()) })
	drivertest.CheckWrapper(t, memstore.New(), func(s driver.Store) driver.Store { return open(t, memstore.New(), s) })
}
