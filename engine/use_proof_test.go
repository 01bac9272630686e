//go:build proof

package engine

import (
	"flag"
	"fmt"
	"testing"
)

var (
	firstSeed = flag.Uint64("seed", 0, "start TestLockStaysInUse with seed `N`")
	seedCount = flag.Uint64("seeds", 48, "run TestLockStaysInUse with `N` seeds")
)

// The seed selects the crowd, its wait and hold, the slots and the database. With -v, each logs its use.
func TestLockStaysInUse(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+*seedCount; seed++ {
		t.Run(fmt.Sprint("seed ", seed), drawSetting(seed).mustStayInUse)
	}
}
