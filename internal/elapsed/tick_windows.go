package elapsed

import "time"

// Tick is how far the clocks can lag, because Windows advances them only at a timer interrupt.
const Tick = 16 * time.Millisecond
