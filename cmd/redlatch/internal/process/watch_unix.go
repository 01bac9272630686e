//go:build unix

package process

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
)

// DetachAttr takes a process out of the session: what the terminal or the shell does to its
// jobs does not reach it.
func DetachAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// Check refuses what is no process.
func Check(pid int) error {
	if pid < 1 {
		return exit.Usagef("--for-pid %d: invalid process ID", pid)
	}
	if !exists(pid) {
		f := exit.Usagef("--for-pid %d: no such process", pid)
		f.Hint = "use --for-pid $$ for the current shell"
		return f
	}
	return nil
}

func exists(pid int) bool {
	err := syscall.Kill(pid, 0)
	return err == nil || errors.Is(err, syscall.EPERM)
}

// pollInterval is how often a process is looked at where the kernel does not tell of its end.
// Its number is not given to another one within that: they go round in turn.
const pollInterval = 100 * time.Millisecond

// Watch is closed when the process has ended.
func Watch(pid int) (<-chan struct{}, error) {
	if err := Check(pid); err != nil {
		return nil, err
	}
	ended := make(chan struct{})
	wait := waitProcess(pid)
	go func() {
		defer close(ended)
		if wait != nil && wait() {
			return
		}
		for exists(pid) {
			time.Sleep(pollInterval)
		}
	}()
	return ended, nil
}

// ParentName is the name of the program that has started us: the one that holds what
// acquire leaves.
func ParentName() string {
	text, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(os.Getppid()), "comm"))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(text))
}
