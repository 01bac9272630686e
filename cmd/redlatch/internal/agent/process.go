package agent

import (
	"os"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/child"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/process"
)

// clientProcess is the process that the agent serves.
type clientProcess interface {
	exited() <-chan struct{}
	state() processState
	killable() bool
	Kill() error

	// See [child.Parent].
	Mark() child.Mark
	Exiting() bool
	StopSubprocesses(child.StopOptions)
}

type processState uint8

const (
	running processState = iota // or unknown
	stopped                     // by a signal, not by a debugger
	zombie                      // reported only on systems where exited misses it
)

type osProcess struct {
	*os.Process
	*child.Parent

	done <-chan struct{}
}

func findProcess(pid int) (clientProcess, error) {
	done, err := process.Watch(pid)
	if err != nil {
		return nil, err
	}
	p, err := os.FindProcess(pid)
	return osProcess{Process: p, Parent: child.NewParent(pid), done: done}, err
}

func (p osProcess) exited() <-chan struct{} { return p.done }

// killable is false for a container's first process, which ignores a SIGKILL from inside.
func (p osProcess) killable() bool { return p.Pid != 1 }
