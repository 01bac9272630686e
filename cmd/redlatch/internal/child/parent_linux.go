package child

import (
	"errors"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A mark is a process ID, followed by markTimeBits bits for the time since boot. The largest ID has
// 22 bits, so a mark is positive even for a program that reads it as a signed number.
const (
	markTimeBits = 41                     // enough for almost seven years
	markTick     = 100 * time.Microsecond // less than it takes to start a process and acquire a lock
)

// owner returns the ID of the parent. It matches no process if m is an ordinary limit.
func (m Mark) owner() int { return int(m >> markTimeBits) }

// Parent is another process, whose subprocesses can be stopped after it has died.
//
// The kernel does not record where an orphan came from, so Parent stores a mark in the process's
// soft RLIMIT_RSS. Linux does not enforce that limit, but copies it to each new process and shows it
// in /proc. Every descendant therefore has the mark that was current when its branch began.
// Decision 53 has the alternatives.
type Parent struct {
	process process // as it was when NewParent was called
	canMark bool
}

// NewParent marks the process. That replaces an inherited mark, so the process no longer counts as a
// subprocess of its own parent. If the process cannot be marked, no subprocesses are found.
func NewParent(pid int) *Parent {
	found, ok := stat(pid)
	if !ok || !hasOwnProc() || !isLimitUnused(pid) {
		return &Parent{}
	}
	p := &Parent{process: found, canMark: true}
	p.Mark()
	return p
}

// isLimitUnused reports whether the process's RLIMIT_RSS is unlimited or holds a mark.
func isLimitUnused(pid int) bool {
	var limit unix.Rlimit
	err := unix.Prlimit(pid, unix.RLIMIT_RSS, nil, &limit)
	return err == nil && limit.Max == unix.RLIM_INFINITY && Mark(limit.Cur).owner() != 0
}

// Mark returns a new mark. The subprocesses that begin afterward have this mark or a greater one.
func (p *Parent) Mark() Mark {
	if !p.canMark {
		return 0
	}
	mark := p.currentMark()
	if !isLimitUnused(p.process.pid) {
		return mark // new subprocesses inherit the program's own limit, and are not stopped
	}
	// Another goroutine or agent may store a later mark first. That one must be restored.
	for latest := mark; ; {
		var previous unix.Rlimit
		err := unix.Prlimit(p.process.pid, unix.RLIMIT_RSS, &unix.Rlimit{Cur: uint64(latest), Max: unix.RLIM_INFINITY}, &previous)
		replaced := Mark(previous.Cur)
		replacedLaterMark := replaced.owner() == p.process.pid && replaced > latest
		if err != nil || !replacedLaterMark {
			return mark // after an error, new subprocesses have an earlier mark, and are not stopped
		}
		latest = replaced
	}
}

func (p *Parent) currentMark() Mark {
	ticks := Mark(clock()/int64(markTick)) % (1 << markTimeBits)
	return Mark(p.process.pid)<<markTimeBits | ticks
}

// Exiting reports whether a marked process has died or is dying. The kernel closes a process's
// descriptors before it reports the exit, and Exiting is already true by then.
func (p *Parent) Exiting() bool {
	if !p.canMark {
		return false
	}
	now, ok := stat(p.process.pid)
	if !ok {
		return errors.Is(syscall.Kill(p.process.pid, 0), syscall.ESRCH)
	}
	isReused := now.started != p.process.started
	return isReused || now.ended() || now.exiting
}

// StopSubprocesses sends TERM to the subprocesses, and KILL after the grace period. It returns when
// they have exited. Call it only after Exiting has returned true.
func (p *Parent) StopSubprocesses(o StopOptions) {
	const firstPause, longestPause = time.Millisecond, 100 * time.Millisecond
	until := p.currentMark() // a later mark belongs to a process that has reused the ID
	f := family{sparesGroup: true, find: func() []process { return p.subprocesses(processes(), o.Since, until) }}
	if !f.alive() {
		return
	}
	killAt := time.Now().Add(o.Grace)
	names := describe(f.members())
	f.signal(syscall.SIGTERM)
	f.signal(syscall.SIGCONT) // a suspended process cannot handle the signal
	o.Signaled(names)
	for pause := firstPause; f.alive(); pause = min(2*pause, longestPause) {
		if !time.Now().Before(killAt) {
			f.signal(syscall.SIGKILL)
			if o.GiveUp() {
				return
			}
		}
		time.Sleep(pause)
	}
}

// subprocesses selects the running processes of the parent's session with a mark from since to until.
func (p *Parent) subprocesses(all []process, since, until Mark) []process {
	byPID := make(map[int]process, len(all))
	for _, other := range all {
		byPID[other.pid] = other
	}
	var found []process
	for _, other := range all {
		isMarked := since <= other.mark && other.mark <= until && other.pid != p.process.pid
		// The parent may have started a session of its own after NewParent.
		isInSession := other.session == p.process.session || other.session == p.process.pid
		if isMarked && isInSession && !other.ended() && !p.belongsToAnotherParent(other, byPID) {
			found = append(found, other)
		}
	}
	return found
}

// belongsToAnotherParent reports whether a descendant has an ancestor below p that is itself a Parent.
// It still has p's mark if it began before that ancestor was marked.
func (p *Parent) belongsToAnotherParent(descendant process, byPID map[int]process) bool {
	for ancestor := byPID[descendant.parent]; ancestor.started > p.process.started; ancestor = byPID[ancestor.parent] {
		if ancestor.mark.owner() == ancestor.pid {
			return true
		}
	}
	return false
}
