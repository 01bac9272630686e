package console

import (
	"fmt"
	"os"
	"time"
)

// ProgressDelay is how long an operation runs before it reports progress.
const ProgressDelay = 300 * time.Millisecond

// EraseLine clears the terminal's current line.
const EraseLine = "\r\x1b[K"

// WantsLiveOutput reports whether a progress line on a terminal may be updated in place.
func (c *Console) WantsLiveOutput() bool {
	return !c.Quiet && !c.JSON && !c.jsonLog && os.Getenv("TERM") != "dumb" && os.Getenv("CI") == ""
}

// ShowProgress returns a function that updates a progress line on the terminal, and one that
// erases the line. A fast listing shows nothing.
func (c *Console) ShowProgress() (update func(read, found int), erase func()) {
	last, shown := time.Now(), false
	update = func(read, found int) {
		if time.Since(last) >= ProgressDelay {
			last, shown = time.Now(), true
			fmt.Fprintf(c.Stderr, EraseLine+"redlatch: read %d of %d locks", read, found)
		}
	}
	return update, func() {
		if shown {
			fmt.Fprint(c.Stderr, EraseLine)
		}
	}
}
