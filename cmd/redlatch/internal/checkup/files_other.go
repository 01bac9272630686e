//go:build !linux && !windows

package checkup

import "errors"

func statFileSystem(string) fileSystem {
	return fileSystem{err: errors.ErrUnsupported}
}
