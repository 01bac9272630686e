//go:build unix

package child

import (
	"errors"
	"syscall"
)

// family is the command's process group and, if all is set, every other descendant of root. On
// platforms that do not track descendants it is only the group.
type family struct {
	group   int
	root    int
	exclude int // the guard, which is excluded although it descends from root
	all     bool
	gone    bool // the group no longer exists, and its ID may have been reused
}

// signal signals every process. Errors are ignored; alive detects survivors.
func (f *family) signal(sig syscall.Signal) {
	if !f.gone {
		_ = syscall.Kill(-f.group, sig)
	}
	if f.all {
		for _, p := range f.strays() {
			p.signal(sig)
		}
	}
}

// alive reports whether any of the processes is still running.
func (f *family) alive() bool {
	if !f.gone && (errors.Is(syscall.Kill(-f.group, 0), syscall.ESRCH) || onlyZombies(f.group)) {
		f.gone = true
	}
	return !f.gone || f.all && len(f.strays()) > 0
}
