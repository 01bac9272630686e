//go:build proof

package pgstore

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/drivertest"
	"github.com/redlatch/redlatch/internal/batch"
)

func TestConformanceOnOneSerializableConnection(t *testing.T) {
	conformance(t, with(newSchema(t), "default_transaction_isolation=serializable"), Options{SingleConnection: true})
}

func TestConformanceInGroups(t *testing.T) {
	drivertest.Run(t, "pgstore", func(t *testing.T) func() driver.Store {
		pool := newPool(t, newSchema(t))
		return func() driver.Store {
			s := storeOn(t, pool, Options{})
			s.combiner = batch.NewCombiner(s.tasks, batch.Limits{Size: 64, Wait: time.Millisecond}, s.runTogether)
			return s
		}
	})
}
