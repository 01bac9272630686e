//go:build unix && proof

package open

import (
	"testing"
	"time"
)

// The first attempt of each release times out, and its retry has to wait for the pool too.
func TestRetryWaitsForThePoolBehindAFullPooler(t *testing.T) {
	t.Parallel()
	testFullPooler(t, 3500*time.Millisecond)
}
