//go:build proof

package zkstore

import (
	"testing"
	"time"
)

func TestShortProcessesDelete20000Nodes(t *testing.T) {
	testShortProcesses(t, 20_000, 10*time.Minute)
}
