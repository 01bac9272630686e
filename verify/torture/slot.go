//go:build unix

package torture

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/verify/history"
	"github.com/redlatch/redlatch/verify/variant"
)

// A slot runs one worker process and replaces it after a kill.
type slot struct {
	run    *run
	number int

	mu      sync.Mutex
	starts  int
	cmd     *exec.Cmd     // nil after a kill
	exited  chan struct{} // closed when the process exits
	exitErr error         // valid once exited is closed
	stopped bool
}

func (s *slot) process() string { return fmt.Sprintf("%d.%d", s.number, s.starts) }

// start starts a process, unless the slot has one.
func (s *slot) start() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.cmd != nil {
		return s.alive()
	}
	s.starts++
	program := s.run.programOf(s.number)
	config, err := json.Marshal(s.workerConfig(program))
	if err != nil {
		return err
	}
	output, err := os.OpenFile(s.outputPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer output.Close()
	cmd := exec.Command(program.path, program.args...)
	cmd.Env = program.env
	cmd.Env = append(cmd.Environ(), workerConfigEnv+"="+string(config), variant.SkewEnv(s.skew()))
	cmd.Stdout, cmd.Stderr = output, output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: s.run.group.ID()}
	if err := cmd.Start(); err != nil {
		return err
	}
	started := history.Record{Kind: history.Started, Process: s.process(), At: history.Now()}
	if program.python.usesRedisPy() && !s.run.cfg.Defaults {
		started.Note = history.Unreplicated
	}
	s.run.log.Add(started)
	s.run.count(string(history.Started))
	s.cmd, s.stopped, s.exited = cmd, false, make(chan struct{})
	exited := s.exited
	go func() { // returns when the process exits
		s.exitErr = cmd.Wait()
		close(exited)
	}()
	return nil
}

// workerConfig returns the configuration of the slot's current process.
func (s *slot) workerConfig(p program) WorkerConfig {
	cfg := s.run.cfg
	place := s.run.service.place(s.number)
	place.Broken, place.Longest, place.Converted = cfg.Broken, cfg.TTL, cfg.Python
	config := WorkerConfig{
		Place: place, Dir: s.run.dir, Process: s.process(), Names: s.run.names, Workloads: cfg.Workloads, Peer: cfg.Peer,
		Goroutines: cfg.Goroutines, TTL: cfg.TTL, Pace: cfg.Pace, Seed: cfg.Seed, Bursts: cfg.Bursts,
	}
	if cfg.Python {
		config.Python = s.pythonConfig(p.python)
	}
	if cfg.Python && cfg.Defaults {
		config.separateConverted()
	}
	return config
}

// outputPath returns the file with the output of the slot's processes.
func (s *slot) outputPath() string {
	return filepath.Join(s.run.dir, fmt.Sprintf("worker-%d.txt", s.number))
}

// note records a process event.
func (s *slot) note(what history.Kind, at history.Instant) {
	s.run.log.Add(history.Record{Kind: what, Process: s.process(), At: at})
	s.run.count(string(what))
}

// kill kills the process, and starts another one after a while.
func (s *slot) kill(ctx context.Context, delay time.Duration) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.cmd == nil {
		return nil
	}
	if err := s.alive(); err != nil {
		return err
	}
	before := history.Now()
	if err := s.cmd.Process.Signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-s.exited
	s.note(history.Killed, before)
	s.cmd = nil
	s.run.work.Go(func() {
		if elapsed.Pause(ctx, delay) {
			s.run.abortOn(s.start())
		}
	})
	return nil
}

// stop stops the process for a while.
func (s *slot) stop(ctx context.Context, delay time.Duration) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.cmd == nil || s.stopped {
		return nil
	}
	if err := s.alive(); err != nil {
		return err
	}
	before := history.Now()
	if err := servertest.Signal(s.cmd.Process, syscall.SIGSTOP); err != nil {
		return err
	}
	s.note(history.Stopped, before)
	s.stopped = true
	cmd := s.cmd
	s.run.work.Go(func() {
		elapsed.Pause(ctx, delay)
		s.mu.Lock()
		defer s.mu.Unlock()

		if s.cmd == cmd {
			s.run.abortOn(s.resume())
		}
	})
	return nil
}

func (s *slot) resume() error {
	if err := s.cmd.Process.Signal(syscall.SIGCONT); err != nil {
		return err
	}
	s.note(history.Resumed, history.Now())
	s.stopped = false
	return nil
}

func (s *slot) isStopped() bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	return s.stopped && s.cmd != nil
}

// alive returns an error if the process has exited unexpectedly.
func (s *slot) alive() error {
	select {
	case <-s.exited:
		return s.died(s.exitErr)
	default:
		return nil
	}
}

func (s *slot) died(err error) error {
	text, _ := os.ReadFile(s.outputPath())
	return fmt.Errorf("worker %s: %w; output:\n%s", s.process(), err, text[max(0, len(text)-8000):])
}

// end shuts the process down gracefully, so that it releases its locks.
func (s *slot) end() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.cmd == nil {
		return nil
	}
	if err := errors.Join(s.alive(), s.cmd.Process.Signal(syscall.SIGTERM)); err != nil {
		return err
	}
	select {
	case <-s.exited:
		exit, _ := errors.AsType[*exec.ExitError](s.exitErr)
		if s.exitErr == nil || exit != nil && exit.Sys().(syscall.WaitStatus).Signal() == syscall.SIGTERM { // it had no signal handler yet
			return nil
		}
		return s.died(s.exitErr)
	case <-time.After(2 * servertest.Patience):
		// SIGQUIT dumps the goroutine stacks.
		_ = s.cmd.Process.Signal(syscall.SIGQUIT)
		<-s.exited
		return s.died(fmt.Errorf("shutdown timed out: %w", s.exitErr))
	}
}
