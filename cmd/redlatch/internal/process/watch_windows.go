package process

import (
	"syscall"

	"golang.org/x/sys/windows"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
)

func DetachAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP | windows.DETACHED_PROCESS, HideWindow: true}
}

func Check(pid int) error {
	h, err := openProcess(pid)
	if err != nil {
		return exit.Usagef("--for-pid %d: no such process, or access denied: %v", pid, err)
	}
	return windows.CloseHandle(h)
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
