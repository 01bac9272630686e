package child

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/windows"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/process"
)

// launcherArg is the first argument of the launcher, a copy of this program that starts the command.
//
// Ctrl-Break can be sent only to a process group, and only from the same console. A new group
// starts with Ctrl-C disabled, which only its members can undo. So the launcher leads the group,
// enables Ctrl-C for the command to inherit, and stays to send Ctrl-Break. It is in the command's
// job and ends with it.
const launcherArg = "--internal-launcher"

// launchOrders configures the launcher, which inherits the handles.
type launchOrders struct {
	job       job
	report    windows.Handle // a pipe for the launchReport
	interrupt windows.Handle // an event that requests Ctrl-Break
	keep      windows.Handle // see Orders.Keep; 0 if there is none
	ctrlC     bool           // enable Ctrl-C
}

// launchReport is the result of starting the command.
type launchReport struct{ PID, Errno uint32 }

func init() {
	if len(os.Args) != 5 || os.Args[1] != launcherArg {
		return
	}
	var o launchOrders
	_, err := fmt.Sscan(os.Args[2], &o.job, &o.report, &o.interrupt, &o.keep, &o.ctrlC)
	if err == nil {
		err = o.launch(os.Args[3], os.Args[4])
	}
	fmt.Fprintln(os.Stderr, "redlatch:", err)
	os.Exit(CodeCannotRun)
}

// args returns the launcher's arguments.
func (o launchOrders) args(program, line string) []string {
	return []string{launcherArg, fmt.Sprint(o.job, o.report, o.interrupt, o.keep, o.ctrlC), program, line}
}

// launch starts the command in the job. It returns only on failure.
func (o launchOrders) launch(program, line string) error {
	signal.Notify(make(chan os.Signal, 1), os.Interrupt) // survive Ctrl-C and Ctrl-Break
	if err := o.job.join(); err != nil {
		return err
	}
	o.job.close() // if redlatch has died, this was the last handle and the launcher ends here
	if o.ctrlC {
		process.EnableCtrlC()
	}
	attr := &syscall.ProcAttr{
		Env:   os.Environ(),
		Files: []uintptr{uintptr(syscall.Stdin), uintptr(syscall.Stdout), uintptr(syscall.Stderr)},
		Sys:   &syscall.SysProcAttr{CmdLine: line, AdditionalInheritedHandles: []syscall.Handle{syscall.Handle(o.keep)}},
	}
	pid, _, err := syscall.StartProcess(program, nil, attr) // the open handle keeps the ID from being reused
	errno, ok := errors.AsType[syscall.Errno](err)
	if err != nil && !ok {
		return err
	}
	err = binary.Write(os.NewFile(uintptr(o.report), "report"), binary.LittleEndian, launchReport{uint32(pid), uint32(errno)})
	for err == nil {
		if _, err = windows.WaitForSingleObject(o.interrupt, windows.INFINITE); err == nil {
			_ = windows.GenerateConsoleCtrlEvent(windows.CTRL_BREAK_EVENT, windows.GetCurrentProcessId()) // Kill follows
		}
	}
	return err
}
