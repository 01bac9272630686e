package elapsed

import (
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// asleep returns how long the machine has been suspended since boot. awake is the monotonic time
// since the process started, and ahead is how much further the wall clock has advanced.
func asleep(awake, ahead time.Duration) time.Duration { return machine.asleep(awake, ahead) }

var machine = suspendTracker{query: queryKernel}

// A suspendTracker caches the time spent in suspend, which takes system calls to read. A suspend
// shifts the wall clock relative to the monotonic clock, and both are cheap to read, so the tracker
// queries the kernel when their offset changes. It also queries once a second, because setting the
// wall clock back can hide a suspend.
type suspendTracker struct {
	query func() (slept time.Duration, exact bool)

	longest atomic.Int64 // the largest result so far
	awake   atomic.Int64 // the clock readings at the last query
	ahead   atomic.Int64
}

const (
	jump          = time.Millisecond // a change in the offset that triggers a query
	queryInterval = time.Second
)

func (s *suspendTracker) asleep(awake, ahead time.Duration) time.Duration {
	since, moved := awake-time.Duration(s.awake.Load()), ahead-time.Duration(s.ahead.Load())
	if 0 <= since && since < queryInterval && -jump < moved && moved < jump {
		return time.Duration(s.longest.Load())
	}
	slept, exact := s.query()
	for longest := s.longest.Load(); int64(slept) > longest; longest = s.longest.Load() {
		if s.longest.CompareAndSwap(longest, int64(slept)) {
			break
		}
	}
	// Store the readings last, so that a goroutine that sees them also sees the new result.
	if exact {
		s.ahead.Store(int64(ahead))
		s.awake.Store(int64(awake))
	}
	return time.Duration(s.longest.Load())
}

const (
	clockMonotonic = 1
	clockBoottime  = 7
)

// queryKernel returns CLOCK_BOOTTIME minus CLOCK_MONOTONIC. Boot time is read first, so preemption
// between the two reads can only reduce the result. In that case exact is false.
func queryKernel() (slept time.Duration, exact bool) {
	began := read(clockMonotonic)
	boot, mono := read(clockBoottime), read(clockMonotonic)
	return (boot - mono).Truncate(time.Millisecond), mono-began < time.Millisecond
}

func read(clock uintptr) time.Duration {
	var ts syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clock, uintptr(unsafe.Pointer(&ts)), 0)
	if errno != 0 {
		return 0
	}
	return time.Duration(ts.Nano())
}
