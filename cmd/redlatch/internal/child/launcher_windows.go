package child

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/windows"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/process"
)

// launcherArg is the first argument of the launcher, a copy of this program that starts the command.
//
// Ctrl-Break can be sent only to a process group, and only from the same console. A new group
// starts with Ctrl-C disabled, which only its members can undo. So the launcher leads the group,
// enables Ctrl-C for the command to inherit, and stays to send Ctrl-Break. It is in the command's
// job and ends with it.
//
// The launcher reports once when it is running. It then waits for a byte, which tells it that it is
// in the job, starts the command and reports again. Each later byte requests Ctrl-Break. If redlatch
// dies before the job applies, the launcher reads EOF and starts nothing.
const launcherArg = "--internal-launcher"

// launchOrders configures the launcher, which inherits the handles.
type launchOrders struct {
	requests, reports syscall.Handle // pipes
	keep              syscall.Handle // see Orders.Keep; 0 if there is none
	ctrlC             bool           // enable Ctrl-C
}

// launchReport is the result of starting the command.
type launchReport struct{ PID, Errno uint32 }

// RunLauncher runs the launcher and exits, if this process was started as one. Call it from main. During
// package initialization, Go's handler for console events would block while it holds a system lock.
func RunLauncher() {
	if len(os.Args) != 5 || os.Args[1] != launcherArg {
		return
	}
	var o launchOrders
	if _, err := fmt.Sscan(os.Args[2], &o.requests, &o.reports, &o.keep, &o.ctrlC); err == nil {
		o.launch(os.Args[3], os.Args[4])
	}
	os.Exit(CodeCannotRun)
}

// args returns the launcher's arguments.
func (o launchOrders) args(program, line string) []string {
	return []string{launcherArg, fmt.Sprint(o.requests, o.reports, o.keep, o.ctrlC), program, line}
}

// launch runs the launcher. It returns only if it has started nothing.
func (o launchOrders) launch(program, line string) {
	signal.Notify(make(chan os.Signal, 1), os.Interrupt) // survive Ctrl-C and Ctrl-Break
	if o.ctrlC {
		process.EnableCtrlC()
	}
	requests, reports := os.NewFile(uintptr(o.requests), "requests"), os.NewFile(uintptr(o.reports), "reports")
	requested := func() bool {
		n, _ := requests.Read(make([]byte, 1))
		return n == 1
	}
	if binary.Write(reports, binary.LittleEndian, launchReport{}) != nil || !requested() {
		return
	}
	pid, _, err := syscall.StartProcess(program, nil, &syscall.ProcAttr{ // the open handle reserves the ID
		Env:   os.Environ(),
		Files: []uintptr{uintptr(syscall.Stdin), uintptr(syscall.Stdout), uintptr(syscall.Stderr)},
		Sys:   &syscall.SysProcAttr{CmdLine: line, AdditionalInheritedHandles: []syscall.Handle{o.keep}},
	})
	errno, _ := errors.AsType[syscall.Errno](err)
	_ = binary.Write(reports, binary.LittleEndian, launchReport{uint32(pid), uint32(errno)})
	for requested() {
		_ = windows.GenerateConsoleCtrlEvent(windows.CTRL_BREAK_EVENT, windows.GetCurrentProcessId()) // Kill follows
	}
	time.Sleep(math.MaxInt64) // keeps Orders.Keep open until the job is killed
}
