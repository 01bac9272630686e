//go:build proof

package redlatch_test

import "testing"

func TestTenThousandHoldsCostOneGoroutine(t *testing.T) { holdMany(t, 10_000) }
