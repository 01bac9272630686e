// Package alarm limits a stall of Go's runtime, which can otherwise stop a process for a minute.
//
// In Go 1.27, a garbage collection can overlook a goroutine that is entering a blocking system call:
//
//	goroutine: finds no collection pending
//	collector: begins to stop the world, and finds no goroutine in a system call
//	goroutine: enters the call, and keeps its processor
//	collector: waits for that processor, with all other goroutines stopped
//
// The runtime's monitor takes the processor back, but it first sleeps until the next timer is due,
// or for a minute. A pending timer therefore limits the stall.
package alarm

import (
	"runtime"
	"time"
)

const period = time.Second

// Start keeps a timer pending as long as the process has several processors. A single processor
// needs none, because the collector has that processor. The first timers are always set, so that an
// agent can add a processor during its first second.
func Start() {
	// Two timers alternate, so that one is pending while the other fires.
	now := time.Now()
	set(now.Add(period))
	set(now.Add(2 * period))
}

func set(due time.Time) {
	time.AfterFunc(time.Until(due), func() {
		if runtime.GOMAXPROCS(0) > 1 {
			set(due.Add(2 * period))
		}
	})
}
