//go:build !windows

package elapsed

import "time"

// Tick is how far the clocks can lag, which is negligible on this system.
const Tick time.Duration = 0
