package runner

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/child"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/process"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/lease"
)

const (
	// drainTimeout is how long the group may live on when the command has ended by itself. A
	// "| tee log" of the command's own sees the end of its input then, and ends. The pauses
	// between two looks are added up: a moment in which the machine stands still is one of them.
	drainTimeout = 500 * time.Millisecond

	// killTimeout is when we stop waiting for a group to end that was killed, where the
	// lock is lost anyhow: a process that hangs in the kernel may never end.
	killTimeout = 10 * time.Second
)

// supervisor decides what happens to the command while it runs. One rule is above all:
// nobody of its group is alive when the lock can be somebody else's, and the lock is
// not released before that.
type supervisor struct {
	*job

	held  *redlatch.Held
	child *child.Child
	began time.Time

	exited    bool        // the command itself has
	cause     *exit.Error // why it is stopped
	signaled  bool        // the group was asked to end
	killed    bool
	warned    bool   // the lock is lost and the command runs on, as --on-lost=warn has it
	abandoned bool   // somebody of the group is still alive
	code      int    // the command's, when all is over
	signal    string // that ended it

	kill   <-chan time.Time // when to kill the group
	killAt time.Time        // the same
	giveUp <-chan time.Time
	remind <-chan time.Time
}

// wait returns when the whole group is gone: nil if the command ended by itself.
func (s *supervisor) wait() error {
	var lost <-chan struct{}
	var limit <-chan time.Time
	if s.held != nil {
		lost = s.held.Context().Done()
		defer s.forwardRenewals()()
	}
	acted, unguarded := s.child.Acted(), s.child.Unguarded()
	if s.o.maxRuntime > 0 {
		limit = time.After(s.o.maxRuntime)
	}
	exited := s.child.Exited()
	poll := time.NewTimer(time.Hour)
	defer poll.Stop()
	pause, drained := time.Millisecond, time.Duration(0)
	for {
		select {
		case <-exited:
			exited, limit, s.exited = nil, nil, true
			poll.Reset(0)
		case <-poll.C:
			if !s.child.Alive() {
				if s.child.Overtaken() { // which may not have been heard yet
					s.onGuardTimeout()
				}
				return s.stopError()
			}
			if s.killed {
				s.child.Kill() // also those who were being started meanwhile
			}
			if drained >= drainTimeout {
				s.stopLeftovers()
			}
			poll.Reset(pause)
			drained += pause
			pause = min(2*pause, 20*time.Millisecond)
		case <-lost:
			lost = nil
			s.onLoss()
		case <-acted:
			acted = nil
			s.onGuardTimeout()
		case <-unguarded:
			unguarded = nil
			s.onGuardExit()
		case <-limit:
			s.stop(&exit.Error{
				Code: exit.MaxRuntime, Kind: "max_runtime", Message: "--max-runtime " + duration.Format(s.o.maxRuntime) + " exceeded: the command was stopped",
			}, syscall.SIGTERM, s.o.grace)
			s.Warnf("%s has run for %s (--max-runtime); stopping pid %d (TERM, KILL in %s)",
				s.command.Args[0], duration.Format(s.o.maxRuntime), s.child.PID(), duration.Format(s.o.grace))
		case <-s.kill:
			s.killNow()
		case <-s.giveUp:
			s.abandoned = !s.exited
			s.Warnf("process group %d still has running processes after KILL", s.child.PID())
			return s.stopError()
		case <-s.waiter.store.changed:
			s.reportRenewal(s.held)
		case <-s.remind:
			s.Warnf("%s is still lost, and pid %d is still running (--on-lost=warn)", s.name, s.child.PID())
			s.remind = time.After(time.Minute)
		case sig := <-s.signals:
			s.forward(sig)
		case sig := <-s.child.Stops():
			s.onStop(sig)
		}
	}
}

func (s *supervisor) stopError() error {
	if s.cause == nil {
		return nil // a nil *failure would not be a nil error
	}
	return s.cause
}

// loss is why the lock is lost; nil: it is not.
func (s *supervisor) loss() *redlatch.LostError {
	if s.held == nil || s.held.Context().Err() == nil { // which looks at the clock
		return nil
	}
	lost, _ := errors.AsType[*redlatch.LostError](context.Cause(s.held.Context()))
	return lost
}

// onLoss is what to do when the lock is lost, or will be before its next renewal.
func (s *supervisor) onLoss() {
	lost := s.loss()
	if lost == nil || s.cause != nil && s.cause.Code == exit.Lost {
		return // it was told
	}
	held := duration.Format(time.Since(s.began))
	if s.o.onLost.warn {
		s.warned = true
		s.result.Outcome, s.result.HeldMS = "lost", time.Since(s.began).Milliseconds()
		s.result.Error = &exit.ErrorJSON{Code: "lost", Message: lost.Loss.String(), Hint: "the command continued without the lock (--on-lost=warn)"}
		s.Warnf("LOST %s after %s: %s (%s); pid %d continues without it (--on-lost=warn)", s.name, held, &lost.Loss, s.store.Name, s.child.PID())
		s.remind = time.After(time.Minute)
		return
	}
	// The lease's end is the limit, however long the grace is.
	grace := max(min(s.o.grace, time.Until(s.held.Until())-s.o.killMargin()), 0)
	how := fmt.Sprintf("%s, KILL in %s", signalText(s.o.onLost.sig), duration.Format(grace))
	if s.o.onLost.kill || grace == 0 {
		grace, how = 0, "KILL"
	}
	s.giveUp = time.After(grace + killTimeout)
	s.stop(&exit.Error{
		Code: exit.Lost, Kind: "lost", Message: "lost lock " + s.name + ": the command was stopped",
	}, s.o.onLost.sig, grace)
	// Said after it is done: nobody may read what we say, and a full pipe would hold us up.
	s.Warnf("LOST %s after %s: %s (%s); stopping pid %d (%s)", s.name, held, &lost.Loss, s.store.Name, s.child.PID(), how)
}

// forwardRenewals tells the guard of every renewal. That has a goroutine of its own: whatever
// else holds us up, a command whose lock is renewed is not to be stopped. The function that
// it returns ends it.
func (s *supervisor) forwardRenewals() func() {
	if s.o.onLost.warn {
		return func() {} // the guard knows of no limit
	}
	end := make(chan struct{})
	var work sync.WaitGroup
	work.Go(func() {
		for {
			select {
			case <-end:
				return
			case <-s.renewed:
				s.child.Extend()
			}
		}
	})
	return func() { close(end); work.Wait() }
}

// onGuardTimeout is told that the guard ends the command: we did not when it was time to,
// because we were stopped or got no turn. That is a lock lost, whatever the store says
// by now.
func (s *supervisor) onGuardTimeout() {
	if s.cause != nil || s.signaled || s.killed {
		return // we have, and it only does the same
	}
	if lost := s.loss(); lost != nil && lost.Loss.Why != lease.Expired {
		s.onLoss() // it was only the first to see that
		return
	}
	why := &exit.Error{Code: exit.Lost, Kind: "lost", Message: "lost lock " + s.name + ": the command was stopped"}
	if s.child.Alive() {
		s.giveUp = time.After(s.o.grace + killTimeout)
		s.stop(why, s.o.onLost.sig, s.o.grace)
	} else {
		s.cause = why
	}
	s.Warnf("LOST %s after %s: redlatch was suspended or starved of CPU for too long; the guard is stopping pid %d", s.name, duration.Format(time.Since(s.began)), s.child.PID())
}

// onGuardExit is told that the guard is dead. Where its children are ours now, we go on
// without it; where they are nobody's there is no telling any more what the command does.
func (s *supervisor) onGuardExit() {
	if !s.child.Orphaned() {
		s.Warnf("the guard was killed; pid %d continues, but will not be stopped if redlatch is killed too", s.child.PID())
		return
	}
	s.stop(exit.Internalf("the guard was killed, so the command was stopped"), syscall.SIGTERM, s.o.grace)
}

func signalText(sig os.Signal) string {
	if sig == nil {
		return "KILL"
	}
	name := process.SignalName(sig)
	if len(name) > 3 && name[:3] == "SIG" {
		return name[3:]
	}
	return name
}

// stop asks the group to end and plans to kill it. The first reason stands; a later
// one can only bring the end forward. Without one the command's exit code says how it ended.
func (s *supervisor) stop(why *exit.Error, sig os.Signal, grace time.Duration) {
	if s.cause == nil || why != nil && why.Code == exit.Lost {
		s.cause = why
	}
	s.child.Hunt(max(grace, 0))
	if grace <= 0 {
		s.killNow()
		return
	}
	if !s.signaled {
		s.signaled = true
		s.child.Signal(sig)
		s.child.Continue() // one that is stopped would not hear it
	}
	s.killIn(grace)
}

func (s *supervisor) killIn(grace time.Duration) {
	at := time.Now().Add(grace)
	if s.kill == nil || at.Before(s.killAt) {
		s.kill, s.killAt = time.After(grace), at
	}
}

func (s *supervisor) killNow() {
	s.kill, s.killed = nil, true
	s.child.Kill()
}

// stopLeftovers ends those who stayed in the group when the command ended by itself: the
// lock is held for as long as they work under it, and that may be for ever.
func (s *supervisor) stopLeftovers() {
	if s.signaled || s.killed || s.warned {
		return
	}
	s.signaled = true
	s.child.Signal(syscall.SIGTERM)
	s.child.Continue()
	s.killIn(s.o.grace)
	s.Infof("%s exited and left processes in its process group; stopping them (use setsid for processes that must outlive the lock)", s.command.Args[0])
}

// forward hands a signal on to the group.
func (s *supervisor) forward(sig os.Signal) {
	resigns := s.candidate && slices.Contains(process.ResignSignals, sig)
	twice := s.resigning.Load() || s.cause != nil
	if resigns {
		s.resigning.Store(true)
	}
	switch {
	case process.IsStop(sig):
		s.suspend()
	case process.IsContinue(sig):
		// Nothing was renewed while we were stopped. If the lock has gone meanwhile the
		// command does not run on for a moment.
		if s.held == nil || s.held.Valid() || s.o.onLost.warn {
			s.child.Continue()
		}
	case s.signaled && slices.Contains(process.FatalSignals, sig) && twice:
		s.killNow() // whoever asks twice means it
	case resigns: // and others wait for that // mutant: resign-grace
		s.stop(nil, s.mapped(sig), s.o.grace)
	default:
		s.child.Signal(s.mapped(sig))
	}
}

// mapped is what a signal is passed on as.
func (s *supervisor) mapped(sig os.Signal) os.Signal {
	if to, ok := s.o.signalMap[sig]; ok {
		return to
	}
	return sig
}

// onStop is told that the command was stopped.
func (s *supervisor) onStop(sig syscall.Signal) {
	switch {
	case s.signaled, s.killed:
	case s.child.NeedsTerminal(sig):
		s.child.Continue()
	case process.IsJobControlStop(sig):
		s.suspend()
	}
}

func (s *supervisor) suspend() {
	if !s.child.Suspend() {
		s.child.Continue() // there is no shell that could continue us
	}
}
