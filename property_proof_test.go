//go:build proof

package redlatch_test

import (
	"math/rand/v2"
	"testing"
)

func TestLockersKeepTheirPromisesWithNewSeeds(t *testing.T) { playSeeds(t, rand.Uint64N(1e9), 2000) }
