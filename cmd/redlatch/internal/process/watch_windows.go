package process

import (
	"errors"
	"math"
	"syscall"

	"golang.org/x/sys/windows"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
)

func DetachAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP | windows.DETACHED_PROCESS, HideWindow: true}
}

// Check returns a usage error if the process does not exist or cannot be watched.
func Check(pid int) error {
	if pid < 1 || int64(pid) > math.MaxUint32 {
		return exit.Usagef("--for-pid %d: invalid process ID", pid)
	}
	h, err := openProcess(pid)
	if errors.Is(err, windows.ERROR_ACCESS_DENIED) {
		return exit.Usagef("--for-pid %d: access denied: run redlatch as the user of that process", pid)
	}
	if err == nil {
		defer func() { _ = windows.CloseHandle(h) }()
		// A process that has exited can be opened as long as another has its handle.
		if state, _ := windows.WaitForSingleObject(h, 0); state != windows.WAIT_OBJECT_0 {
			return nil
		}
	}
	f := exit.Usagef("--for-pid %d: no such process", pid)
	f.Hint = "use --for-pid $PID for the current PowerShell"
	return f
}

func openProcess(pid int) (windows.Handle, error) {
	return windows.OpenProcess(windows.SYNCHRONIZE, false, uint32(pid))
}

// Watch returns a channel that is closed when the process exits.
func Watch(pid int) (<-chan struct{}, error) {
	h, err := openProcess(pid)
	if err != nil {
		return nil, err
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = windows.WaitForSingleObject(h, windows.INFINITE) // on failure, release the lock instead of holding it forever
		_ = windows.CloseHandle(h)
	}()
	return ended, nil
}

func ParentName() string { return "" }
