//go:build !linux && !windows

package filestore

import "time"

// thisHost falls back to the wall clock, which all processes also share. Setting it forward expires
// leases early, and setting it back prolongs those that are not renewed. A process's exit frees its
// locks regardless of the clock.
func thisHost() host {
	return host{
		uptime: func() time.Duration { return time.Duration(time.Now().UnixNano()) },
		wall:   time.Now,
	}
}
