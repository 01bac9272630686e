package agent

import (
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/child"
	"github.com/redlatch/redlatch/lease"
)

// The times for stopping the subprocesses of a dead client are the defaults of redlatch run.
const (
	stopGrace   = 5 * time.Second  // between TERM and KILL
	killMargin  = time.Second      // between KILL and the end of the lease
	killTimeout = 10 * time.Second // how long to wait after KILL if no lock is left to keep
)

// markSubprocesses returns a mark that selects the subprocesses that the client starts from now on.
func (s *session) markSubprocesses() child.Mark {
	if s.monitor == nil {
		return 0
	}
	return s.monitor.client.Mark()
}

// clientDied reports whether the client has died, as opposed to closing a connection. It is false if
// the client's subprocesses cannot be found.
func (s *session) clientDied() bool { return s.monitor != nil && s.monitor.client.Exiting() }

// stopSubprocesses stops the subprocesses that a dead client began under the locks that the agent is
// about to release. Every call returns only after they have exited. The locks are renewed meanwhile.
func (s *session) stopSubprocesses() {
	s.subprocessesStopped.Do(func() {
		var locks []*redlatch.Held
		var marks []child.Mark
		grace := stopGrace
		s.holds.each(func(h *hold) {
			if held := h.held.Load(); held != nil && !h.outlive {
				locks = append(locks, held)
				marks = append(marks, h.mark)
				grace = min(grace, max(time.Until(held.Until())-killMargin, 0))
			}
		})
		if len(locks) == 0 {
			return
		}
		deadline := time.Now().Add(grace + killTimeout)
		s.monitor.client.StopSubprocesses(child.StopOptions{
			Since: slices.Min(marks), Grace: grace, Signaled: s.reportStopping,
			GiveUp: func() bool {
				keepsLock := slices.ContainsFunc(locks, (*redlatch.Held).Valid)
				return !keepsLock && time.Now().After(deadline)
			},
		})
	})
}

// reportStopping writes to standard error, because there is no client left to warn. It uses a task,
// because a full pipe must not delay KILL. The message is dropped if there are too many tasks.
func (s *session) reportStopping(names string) {
	_ = s.agent.tasks.start(func() {
		fmt.Fprintf(os.Stderr, "redlatch: a process died while it held a lock; stopping its subprocesses: %s "+
			"(to let one outlive the lock, start it in its own session, as with start_new_session=True)\n", lease.Printable(names))
	})
}
