//go:build unix && !proof

package cases

import "testing"

// rounds multiplies the iterations of randomized tests. It is larger in `make proof`.
const rounds = 1

// withTimelyRenewals runs a test that depends on punctual renewals in virtual time. `make proof`
// also runs it on real stores.
func withTimelyRenewals(t *testing.T, run func(t *testing.T, p backend)) {
	t.Parallel()
	inMemory(t, run)
}
