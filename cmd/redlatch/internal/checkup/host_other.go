//go:build !linux

package checkup

import "errors"

// GatherHost is not written for this system.
func GatherHost() Host { return Host{Err: errors.ErrUnsupported} }
