//go:build proof

package pgstore

import "testing"

func TestConformanceOnOneSerializableConnection(t *testing.T) {
	conformance(t, with(newSchema(t), "default_transaction_isolation=serializable"), Options{SingleConnection: true})
}
