//go:build unix

package alarm

import (
	"runtime"
	"syscall"
	"testing"
	"time"
)

// The test stops the world while a goroutine enters a blocking read, until the runtime stalls.
// Without the alarm, that stall lasts a minute.
func TestStartEndsAStall(t *testing.T) {
	const rounds, limit = 50_000, 45 * time.Second

	// On Windows, an agent on a host with one CPU starts with one processor, and then adds another.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	Start()
	runtime.GOMAXPROCS(2)

	var pipe [2]int
	if err := syscall.Pipe(pipe[:]); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Close(pipe[1]) }()
	received := make(chan struct{}, 1)
	go func() {
		defer func() { _ = syscall.Close(pipe[0]) }()
		for {
			if n, _ := syscall.Read(pipe[0], make([]byte, 1)); n != 1 {
				return
			}
			received <- struct{}{}
		}
	}()

	var stats runtime.MemStats
	var longest time.Duration
	for i := 0; i < rounds && longest < period/10; i++ {
		if _, err := syscall.Write(pipe[1], []byte{0}); err != nil {
			t.Fatal(err)
		}
		<-received
		start := time.Now()
		runtime.ReadMemStats(&stats) // stops the world
		longest = max(longest, time.Since(start))
	}
	t.Logf("the longest stop took %v", longest)
	if longest > limit {
		t.Errorf("the world stopped for %v, want about %v at most", longest, period)
	}
}
