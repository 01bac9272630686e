//go:build unix && !linux

package servertest

import "os"

// Signal sends a signal to a child of this process.
func Signal(child *os.Process, s os.Signal) error { return child.Signal(s) }
