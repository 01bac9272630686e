package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/child"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/elect"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/once"
)

// running is one redlatch run on its way.
type running struct {
	*app

	terminal bool // messages go to one

	only      *period     // once in it; nil: whenever
	campaigns bool        // it is a candidate of an election
	leaving   atomic.Bool // which was told to end
	o         *runOptions
	name      string
	store     *opened
	locks     *redlatch.Locker
	command   child.Command
	signals   chan os.Signal

	renewals atomic.Int64
	renewed  chan struct{} // capacity 1
	waiting  *waiting
	outage   bool // it was told that the lock is not renewed
	result   resultJSON
	resultTo resultFile // no path: nowhere
}

// do checks everything that can be checked before, gets the lock, runs the command and
// releases the lock.
func (r *running) do(given func(flag string) bool) error {
	if err := r.prepare(given); err != nil {
		return err
	}
	inside, err := r.inside()
	switch {
	case err != nil:
		return err
	case inside:
		r.detail("the enclosing run holds %s; not acquiring it again (--reentrant)", r.name)
		return r.under(nil)
	}
	return r.locked()
}

// prepare checks everything and opens the store.
func (r *running) prepare(given func(flag string) bool) error {
	var err error
	command := "redlatch " + r.o.verb
	if len(r.command.Args) > 0 {
		if r.command.Path, err = child.Look(r.command.Args[0]); err != nil {
			return err
		}
		command = filepath.Base(r.command.Args[0])
	}
	if r.o.resultFile != "" {
		to, err := findResult(r.o.resultFile)
		if err != nil {
			return usage("--result-file: %v; nothing was run", err)
		}
		r.resultTo = to
	}
	if r.store, err = r.open(); err != nil {
		return err
	}
	r.result.Store = &r.store.name
	if r.store.ttl != 0 && !given("ttl") {
		r.o.ttl = r.store.ttl
	}
	if err := r.o.check(given); err != nil {
		return err
	}
	if err := r.o.sharing.check(r.store.Features(), r.store.name); err != nil {
		return err
	}
	if r.o.onUnavailable == onThisHost {
		if err := r.enableFallback(); err != nil {
			return err
		}
	}
	catch(r.signals)
	r.waiting = newWaiting(r)
	if r.o.showCommand {
		command = shownCommand(r.command.Args)
	}
	r.locks, err = redlatch.New(r.waiting.store, redlatch.Config{
		Prefix:        r.store.namespace,
		Owner:         redlatch.Owner{Name: r.o.owner, Command: command, Runner: r.runner()},
		Observer:      redlatch.Observer{Renewed: r.onRenewal},
		OnUnavailable: redlatch.Wait, // for how long is ours to say
	})
	return err
}

// runner is whose process ID others see beside the command's name: the lock is got before the
// command has one.
func (r *running) runner() string {
	if len(r.command.Args) == 0 {
		return ""
	}
	return "redlatch"
}

// onRenewal delays the renewals of nobody.
func (r *running) onRenewal(redlatch.Event) {
	r.renewals.Add(1)
	select {
	case r.renewed <- struct{}{}:
	default:
	}
}

// locked gets the lock, runs the command and releases the lock.
func (r *running) locked() error {
	began := time.Now()
	held, err := r.acquire()
	r.result.WaitMS = time.Since(began).Milliseconds()
	if err != nil {
		var f *failure
		if r.o.onUnavailable == runWithout && errors.As(err, &f) && f.code == codeUnavailable {
			return r.unlocked(f)
		}
		return err
	}
	if r.waiting.told {
		r.info("acquired %s after %s, fence %d", r.name, duration.Format(time.Since(began)), held.Fence())
	} else {
		r.detail("acquired %s, fence %d", r.name, held.Fence())
	}
	r.warnDegraded(held)
	if err := r.only.begin(r.locks, held); err != nil {
		_ = r.release(held, nil) // nothing has run under it
		return r.notAcquired(err)
	}
	return r.under(held)
}

// unlocked runs the command although there is no lock, as was asked for.
func (r *running) unlocked(why *failure) error {
	r.warn("%s; running WITHOUT THE LOCK, so the job may also run elsewhere (--on-unavailable=run)", why.msg)
	r.result.Outcome = "unlocked_run"
	return r.under(nil)
}

// acquire waits for the lock as long as it may. A signal withdraws the claim and ends
// the program as it would end any other.
func (r *running) acquire() (*redlatch.Held, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	take := r.locks.TryLock
	options := redlatch.Options{
		TTL: r.o.ttl, HoldAtLeast: r.o.holdAtLeast, StopMargin: r.o.grace + r.o.reserve(),
		Confirm: true, Labels: r.o.labels, Note: r.o.note,
	}
	r.o.sharing.options(&options)
	if r.only != nil {
		options.OnSeal = lease.SealFail
	}
	if r.o.wait != 0 {
		take = r.locks.Lock
		options.MaxWait = max(r.o.wait, 0)
	}
	if r.o.wait != 0 && r.only != nil {
		take = func(ctx context.Context, name string, o redlatch.Options) (*redlatch.Held, error) {
			return once.Lock(ctx, r.locks, name, o)
		}
	}
	ends := ending
	if r.campaigns {
		options, ends = elect.Candidacy(options), resigning
	}
	type answer struct {
		held *redlatch.Held
		err  error
	}
	answered := make(chan answer, 1)
	go func() {
		held, err := take(ctx, r.name, options)
		answered <- answer{held, err}
	}()

	if r.nested() && r.o.wait != 0 {
		r.warn("%s appears to be held by the enclosing run, so waiting may deadlock; use --reentrant", r.name)
	}
	w := r.waiting
	w.begin()
	defer w.end()
	var ended error // why it is given up
	for {
		select {
		case got := <-answered:
			w.end()
			if ended == nil {
				return got.held, r.notAcquired(got.err)
			}
			if got.held != nil {
				_ = got.held.Unlock() // it ends with its lease if this does not reach the store
			}
			return nil, ended
		case sig := <-r.signals:
			if slices.Contains(ends, sig) {
				ended = interrupted(sig, "waiting")
				cancel()
			}
		case <-w.store.changed:
			w.answered()
		case <-w.giveUp.C:
			if ended == nil {
				ended = r.notAcquired(w.unavailable())
				cancel()
			}
		case <-w.tell.C:
			w.progress()
		}
	}
}

// interrupted is the end by a signal. doing is what the program did.
func interrupted(sig os.Signal, doing string) *failure {
	return &failure{code: 128 + signalNumber(sig), kind: "interrupted", msg: "interrupted by " + signalName(sig) + " while " + doing}
}

// under runs the command under the lock and gives the lock back. held is nil if it runs
// without.
func (r *running) under(held *redlatch.Held) (err error) {
	r.command.Env = r.environment(held)
	shown, err := r.standardFiles()
	if err != nil {
		_ = r.release(held, nil)
		return err
	}
	defer func() {
		shown(err != nil || r.code != 0)
		if r.o.chronic && err == nil && r.code != 0 && !r.json {
			r.say("error", r.endedText()) // it may have printed nothing, and cron mails what is printed
		}
	}()
	if held != nil {
		r.result.Fence = new(held.Fence())
	}
	began := time.Now()
	r.result.StartedAt = &stamp{began}
	s, err := r.work(held)
	if s == nil {
		_ = r.release(held, nil) // nothing has run under it
		return err
	}
	code := s.code
	if !s.abandoned {
		if code != child.CodeUnknown {
			r.result.ExitCode = &code
		}
		if s.signal != "" {
			r.result.Signal = &s.signal
		}
	}
	r.result.FinishedAt = &stamp{time.Now()}
	record := r.only.record(held, began, code, err != nil || s.abandoned)
	lost := r.release(held, record)
	if !s.warned {
		r.result.HeldMS = time.Since(began).Milliseconds()
	}
	if record == nil {
		r.recordFailure(held, began, code, err)
	}
	switch {
	case err != nil:
		return err
	case lost != nil && !s.warned:
		// Found only now: the command has ended by itself, but somebody else may have
		// worked beside it.
		return &failure{code: codeLost, kind: "lost", msg: "lost lock " + r.name + ": " + lost.Loss.String() +
			"; detected at release, after the command exited with code " + strconv.Itoa(code)}
	case code == child.CodeUnknown:
		return internal("the guard was killed as the command exited, so the exit code is unknown")
	}
	r.code = code
	return nil
}

// work runs the command and returns when nobody of it is alive. The error says why it was
// stopped; without a supervisor, why it was not started.
func (r *running) work(held *redlatch.Held) (*supervisor, error) {
	began := time.Now()
	c, err := r.start(held)
	if err != nil {
		return nil, err
	}
	catchStop(r.signals)
	r.detail("started pid %d", c.PID())
	s := &supervisor{running: r, held: held, child: c, began: began}
	err = s.wait()
	c.Close()
	if !s.abandoned {
		s.code, s.signal = c.Code()
	}
	return s, err
}

// start starts the command, and the guard between it and us.
func (r *running) start(held *redlatch.Held) (*child.Child, error) {
	if r.o.noGuard || !child.HasGuard {
		return child.Start(r.command)
	}
	r.command.Guard = &child.Orders{Grace: r.o.grace, Signal: r.o.onLost.asks()}
	if held != nil && !r.o.onLost.warn {
		r.command.Guard.Left = func() time.Duration { return time.Until(held.Until()) - r.o.last() }
	}
	if r.store.files != nil && held != nil {
		keep, err := r.store.files.Lifeline()
		if err != nil {
			return nil, internal("cannot pass the lock file to the guard: %v; nothing was run", err)
		}
		defer keep.Close()
		r.command.Guard.Keep = keep
	}
	c, err := child.Start(r.command)
	var cannot *child.CannotRunError
	if err != nil && !errors.As(err, &cannot) {
		f := internal("%v; nothing was run", err)
		f.next = "use --no-guard to run without the guard"
		return nil, f
	}
	return c, err
}

func internal(format string, args ...any) *failure {
	return &failure{code: codeInternal, kind: "internal", msg: fmt.Sprintf(format, args...)}
}

// release gives the lock back. A release that does not reach the store is told, but
// the command has done its work: its exit code stands.
//
// done is what is to be kept of it for the rest of the period; nil: nothing.
func (r *running) release(held *redlatch.Held, done *once.Done) *redlatch.LostError {
	if held == nil {
		return nil
	}
	err := r.leave(held, done)
	lost, isLost := errors.AsType[*redlatch.LostError](err)
	late := isLost && lost.Loss.Why == lease.Unsealed // the command had ended by then
	switch {
	case err == nil:
	case done != nil && driver.Done(err):
		r.warn("%s %s, but a failover may lose the record: %s", r.only.shown(), ended(done), explain(err).msg)
	case done != nil && (late || errors.Is(err, redlatch.ErrUnavailable)):
		r.warn("%s %s, but the result was NOT RECORDED: %s; the job may run again", r.only.shown(), ended(done), explain(err).msg)
	case late:
		r.warn("%s became free earlier than requested: %s", r.name, lost.Loss.String())
	case isLost:
		return lost
	case errors.Is(err, redlatch.ErrUnavailable):
		r.warn("could not release %s: %s; its lease expires in %s", r.name, explain(err).msg, duration.Format(time.Until(held.Until())))
	default:
		r.warn("could not release %s: %s", r.name, explain(err).msg)
	}
	return nil
}

func ended(d *once.Done) string {
	if d.Failed {
		return "failed"
	}
	return "completed"
}

// leave is one release. Where it says that something was done it goes on for as long as the
// lock keeps others out: a server that comes back in time hears of it, and nobody does it again.
func (r *running) leave(held *redlatch.Held, done *once.Done) error {
	if done == nil {
		return held.Unlock()
	}
	told := false
	var recorded error // the store has it, on fewer servers than it should
	for {
		err := once.Keep(held, r.only.window, *done, r.only.now)
		switch {
		case driver.Done(err):
			recorded = err
		case recorded != nil && errors.Is(err, redlatch.ErrUnavailable) && !errors.Is(err, redlatch.ErrLost):
			err = recorded // silence takes nothing back
		}
		left := time.Until(held.Until())
		if !errors.Is(err, redlatch.ErrUnavailable) || errors.Is(err, redlatch.ErrLost) || left <= 0 {
			return err
		}
		if !told {
			told = true
			r.info("%s %s; trying for %s to record the result: %s", r.only.shown(), ended(done), duration.Format(left), explain(err).msg)
		}
		select {
		case <-time.After(min(left, time.Second)):
		case sig := <-r.signals:
			if slices.Contains(ending, sig) {
				return err
			}
		}
	}
}

// finish ends what goes on in the background, such as the withdrawal of a claim, and
// writes the result. It does not wait long: a store that is away must not keep a
// program that was told to end, and the claim ends with its lease.
func (r *running) finish(err error) error {
	if r.locks != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = r.locks.Close(ctx) // what is left of it then is said above
	}
	if r.store != nil {
		r.store.close()
	}
	var f *failure
	if err != nil {
		f = explain(err)
	}
	r.result.Renewals = r.renewals.Load()
	r.result.conclude(f)
	if r.resultTo.path != "" {
		if err := r.resultTo.write(&r.result); err != nil {
			r.warn("--result-file: %v", err)
		}
	}
	if f == nil {
		if r.json {
			r.document(r.err, r.result)
		}
		return nil
	}
	if r.json {
		r.document(r.err, r.result)
		f.told = true
	}
	if f.kind == "lost" {
		f.code = r.o.lostCode
	}
	if f.kind == "done" || f.kind == "spent" {
		f.told = f.told || r.quiet
	}
	if f.kind == "held" || f.kind == "wait_timeout" {
		f = &failure{code: r.o.conflict, kind: f.kind, msg: f.msg, next: f.next, told: f.told || r.quiet}
	}
	return f
}
