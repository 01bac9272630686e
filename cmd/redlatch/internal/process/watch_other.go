//go:build unix && !linux

package process

// waitProcess returns nil because there is no portable way to wait for a process that is not a
// child.
func waitProcess(int) func() bool { return nil }
