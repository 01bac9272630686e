package agent

import "golang.org/x/sys/unix"

func (p osProcess) state() processState {
	const statStopped, statZombie, flagTraced = 4, 5, 0x800 // SSTOP, SZOMB and P_TRACED in sys/proc.h
	info, err := unix.SysctlKinfoProc("kern.proc.pid", p.Pid)
	switch {
	case err != nil:
	case info.Proc.P_stat == statZombie:
		return zombie
	case info.Proc.P_stat == statStopped && info.Proc.P_flag&flagTraced == 0:
		return stopped
	}
	return running
}
