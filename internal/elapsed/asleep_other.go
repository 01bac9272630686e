//go:build !linux && !windows

package elapsed

import "time"

// asleep estimates how long the machine has been suspended since the process started.
func asleep(awake, ahead time.Duration) time.Duration { return machine.asleep(awake, ahead) }

var machine wallTracker
