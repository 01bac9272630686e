package elapsed

import (
	"sync"
	"time"
)

// stepBack is the smallest decrease of the wall clock's offset that counts as a step. The two clocks
// are not read at the same instant, so smaller ones are noise, which must not add up.
const stepBack = 20 * time.Millisecond

// A wallTracker estimates the time spent in suspend where no clock measures it. It adds up the
// increases of the wall clock's offset from the monotonic clock, so its result never decreases.
// Setting the wall clock forward counts as a suspend and ends trust early. Setting it back hides a
// suspend only if both happen between two readings.
type wallTracker struct {
	mu    sync.Mutex
	awake time.Duration // of the latest reading
	peak  time.Duration // the largest offset since the last step back
	slept time.Duration
}

func (w *wallTracker) asleep(awake, ahead time.Duration) time.Duration {
	if awake < 0 {
		return 0 // before the process started, as in a synctest bubble
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if awake < w.awake {
		return w.slept // a delayed reading from before a suspend would look like a step back
	}
	w.awake = awake
	switch {
	case ahead > w.peak:
		w.slept += ahead - w.peak
		w.peak = ahead
	case ahead <= w.peak-stepBack:
		w.peak = ahead
	}
	return w.slept
}
