//go:build unix && !proof

package sale

const (
	defaultBuyers = 200
	items         = 40
	processes     = 3
)
