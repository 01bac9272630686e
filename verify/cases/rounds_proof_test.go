//go:build unix && proof

package cases

import "testing"

const rounds = 20

func withTimelyRenewals(t *testing.T, run func(t *testing.T, p backend)) { forEachStore(t, run) }
