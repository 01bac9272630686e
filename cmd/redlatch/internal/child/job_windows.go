package child

import (
	"cmp"
	"os"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/windows"
)

// A job is a job object. The descendants of a member are members too, and cannot break away. Only
// this process has its handle, so Windows kills them all if this process is killed.
type job windows.Handle

func newJob() (job, error) {
	h, err := windows.CreateJobObject(nil, nil)
	if err != nil {
		return 0, os.NewSyscallError("CreateJobObject", err)
	}
	var limits windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION
	limits.BasicLimitInformation.LimitFlags = windows.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE
	var pin runtime.Pinner // the address is passed as an integer
	pin.Pin(&limits)
	defer pin.Unpin()
	_, err = windows.SetInformationJobObject(h, windows.JobObjectExtendedLimitInformation, uintptr(unsafe.Pointer(&limits)), uint32(unsafe.Sizeof(limits)))
	if err != nil {
		job(h).close()
		return 0, os.NewSyscallError("SetInformationJobObject", err)
	}
	return job(h), nil
}

// add adds p to the job, which becomes nested in any job that p is already in.
func (j job) add(p *os.Process) (err error) {
	released := p.WithHandle(func(h uintptr) { err = windows.AssignProcessToJobObject(windows.Handle(j), windows.Handle(h)) })
	return cmp.Or(released, os.NewSyscallError("AssignProcessToJobObject", err))
}

// hasOthers reports whether the job has a member other than pid. It reports true if it cannot tell.
func (j job) hasOthers(pid int) bool {
	var list struct { // JOBOBJECT_BASIC_PROCESS_ID_LIST
		assigned, listed uint32
		first            uintptr
	}
	var pin runtime.Pinner // the address is passed as an integer
	pin.Pin(&list)
	defer pin.Unpin()
	err := windows.QueryInformationJobObject(windows.Handle(j), windows.JobObjectBasicProcessIdList, uintptr(unsafe.Pointer(&list)), uint32(unsafe.Sizeof(list)), nil)
	onlyMemberIsOther := list.assigned == 1 && list.first != uintptr(pid)
	return err != nil || list.assigned > 1 || onlyMemberIsOther
}

// kill starts to terminate the members, with the exit code that a shell reports for SIGKILL.
func (j job) kill() { _ = windows.TerminateJobObject(windows.Handle(j), 128+uint32(syscall.SIGKILL)) }

func (j job) close() { _ = windows.CloseHandle(windows.Handle(j)) }
