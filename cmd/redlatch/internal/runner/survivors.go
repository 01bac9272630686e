package runner

import "time"

// A survivor is a process that is still running after KILL. The lock stays held until it exits. After
// a loss, the supervisor gives up instead, and a candidate waits for it before its next campaign.

const (
	// survivorCheckInterval is how often the supervisor looks for survivors after KILL. The first
	// interval lets a command finish whose TERM was passed on, as sudo does.
	survivorCheckInterval = time.Second

	// killTimeout is how long a process that has received KILL may take to exit. One that is blocked
	// in the kernel may never exit.
	killTimeout = 10 * time.Second
)

// checkSurvivors reports the survivors if they are certain, and otherwise schedules another check.
func (s *supervisor) checkSurvivors() {
	denied := s.child.Kill()
	if !s.child.Alive() {
		return
	}
	if denied || time.Since(s.killedAt) >= killTimeout {
		s.reportSurvivors(denied)
		return
	}
	s.survivorCheck = time.After(survivorCheckInterval)
}

// reportSurvivors warns once. denied is whether the system refused to send KILL.
func (s *supervisor) reportSurvivors(denied bool) {
	if s.survival != "" {
		return
	}
	why := "they may be blocked in the kernel, or belong to another user"
	if denied {
		why = "they belong to another user, as under sudo"
	}
	s.survival = "the command could not be stopped: processes survived KILL; " + why
	s.Warnf("process group %d still has running processes after KILL; %s", s.child.PID(), why)
}

// hasSurvivors reports whether the supervisor has given up on processes that are still running.
func (r *job) hasSurvivors() bool {
	if r.unstopped != nil && !r.unstopped.HasSurvivors() {
		r.unstopped = nil
	}
	return r.unstopped != nil
}
