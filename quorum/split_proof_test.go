//go:build proof

package quorum_test

import (
	"math/rand/v2"
	"testing"
)

func TestOneOfSeveralSimultaneousStartsGetsTheLockInManyTrials(t *testing.T) {
	testSimultaneousStarts(t, rand.Uint64(), 1000)
}
