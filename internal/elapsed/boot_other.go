//go:build !linux && !windows

package elapsed

// BootID returns "", because the boot of this host cannot be identified.
func BootID() string { return "" }
