//go:build !linux

package checkup

import "errors"

// GatherHost is not supported on this system.
func GatherHost() Host { return Host{Err: errors.ErrUnsupported} }
