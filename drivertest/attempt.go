package drivertest

import (
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

// An attempt is the T for one run of a test case against a real server. It buffers failures until
// it is known whether the machine stalled.
//
// A stall of a few seconds can expire the initial lease of a handoff, a session or a subscription.
// That is not a defect of the store, so the test case is run again.
type attempt struct {
	T

	mu       sync.Mutex
	faults   []string
	cleanups []func()
	stalled  bool
}

const (
	minStall    = time.Second
	maxAttempts = 4 // per test case
)

// retryAfterStall runs f until it passes, fails without a stall, or reaches maxAttempts.
func retryAfterStall(t T, f func(t T)) {
	for range maxAttempts - 1 {
		if s := (&attempt{T: t}); !s.run(f) || !s.stalled {
			s.report()
			return
		}
	}
	s := &attempt{T: t}
	s.run(f)
	s.report()
}

// run calls f and reports whether it failed.
func (s *attempt) run(f func(t T)) bool {
	done, watched := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(watched)
		s.watch(done)
	}()
	all(func() { f(s) })
	for _, end := range slices.Backward(s.cleanups) {
		all(end)
	}
	close(done)
	<-watched
	return len(s.faults) > 0
}

// watch detects stalls of this process.
func (s *attempt) watch(done <-chan struct{}) {
	for ended := false; !ended; {
		began := time.Now()
		select {
		case <-done:
			ended = true
		case <-time.After(minStall / 10):
		}
		s.took(time.Since(began))
	}
}

// took records the duration of an operation that should be fast. One that approaches hangTimeout
// counts as a hang in the store and not as a stall.
func (s *attempt) took(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()

	isStall := minStall <= d && d < hangTimeout/2
	s.stalled = s.stalled || isStall
}

// report forwards the buffered failures.
func (s *attempt) report() {
	for _, fault := range s.faults {
		s.T.Errorf("%s", fault)
	}
}

func (s *attempt) Cleanup(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.cleanups = append(s.cleanups, f)
}

func (s *attempt) Errorf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.faults = append(s.faults, failureSite()+": "+fmt.Sprintf(format, args...))
}

func (s *attempt) Fatalf(format string, args ...any) {
	s.Errorf(format, args...)
	runtime.Goexit()
}

// failureSite returns the file and line of the test case that reported a failure.
func failureSite() string {
	var callers [32]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers[:])])
	for {
		f, more := frames.Next()
		file := filepath.Base(f.File)
		if helper := file == "attempt.go" || file == "process.go" || strings.Contains(f.Function, ".(*fixture)."); !helper || !more {
			return fmt.Sprintf("%s:%d", file, f.Line)
		}
	}
}
