//go:build !linux

package child

// Parent does nothing on this platform, where an orphan cannot be traced to its parent.
type Parent struct{}

// NewParent returns a Parent that finds no subprocesses.
func NewParent(int) *Parent { return &Parent{} }

// Mark returns 0.
func (*Parent) Mark() Mark { return 0 }

// Exiting returns false.
func (*Parent) Exiting() bool { return false }

// StopSubprocesses does nothing.
func (*Parent) StopSubprocesses(StopOptions) {}
