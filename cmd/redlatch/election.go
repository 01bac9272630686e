package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/child"
	"github.com/redlatch/redlatch/internal/duration"
)

// election is one redlatch elect: terms, one after the other.
type election struct {
	*running

	o     *electOptions
	leads atomic.Pointer[redlatch.Held] // nil: we do not
}

// do campaigns and leads until it is told to end, or there is nothing left to lead for.
func (e *election) do(given func(flag string) bool) error {
	if err := e.prepare(given); err != nil {
		return err
	}
	if e.o.http != "" {
		stop, err := e.serve()
		if err != nil {
			return err
		}
		defer stop()
	}
	for fails := 0; ; {
		e.result = resultJSON{Schema: runSchema, Name: e.name, Store: &e.store.name}
		e.renewals.Store(0)
		e.code = 0
		leaveStop()
		held, err := e.acquire()
		if err != nil && !passing(err) {
			return err
		}
		if err == nil {
			began := time.Now()
			if err = e.term(held); e.over(err) {
				return err
			}
			if time.Since(began) > e.o.ttl {
				fails = 0
			}
		}
		fails++
		if err := e.pause(err, backoff(fails)); err != nil {
			return err
		}
	}
}

// passing reports whether it is of use to ask again.
func passing(err error) bool {
	f := explain(err)
	return f.code == codeUnavailable || f.code == codeHeld || f.code == codeLost
}

// over reports whether a term was the last. A command that was ended by INT and its kind was
// ended by somebody who meant it: what is typed at a terminal goes to the command alone.
func (e *election) over(err error) bool {
	done := func(sig os.Signal) bool { return e.code == 128+signalNumber(sig) }
	worked := err == nil && (e.code == 0 || slices.ContainsFunc(resigning, done))
	return e.leaving.Load() || e.o.once || worked
}

// term is one leadership, from the election on.
func (e *election) term(held *redlatch.Held) error {
	e.info("elected leader of %s, fence %d", e.name, held.Fence())
	err := e.lead(held)
	if e.o.onLost != "" {
		if err := e.hook("--on-lost", e.o.onLost, nil); err != nil {
			e.warn("%s", explain(err).msg)
		}
	}
	return err
}

// lead prepares, runs the command, and gives the lock back.
func (e *election) lead(held *redlatch.Held) error {
	if e.o.onElected != "" {
		if err := e.hook("--on-elected", e.o.onElected, held); err != nil || e.leaving.Load() {
			_ = e.release(held, nil) // a loss is in err
			return err
		}
	}
	e.leads.Store(held)
	defer e.leads.Store(nil)
	if len(e.command.Args) == 0 || !held.Valid() { // lost just now: nothing is started for that
		return e.reign(held)
	}
	return e.under(held)
}

// hook runs what a flag says. With held it is stopped when that is lost.
func (e *election) hook(flag, script string, held *redlatch.Held) error {
	own := e.command
	defer func() { e.command = own }()
	argv := shell(script, false)
	path, err := child.Look(argv[0])
	if err != nil {
		return err
	}
	e.command = child.Command{Path: path, Args: argv, Env: e.environment(held)}
	s, err := e.work(held)
	if err == nil && s.code != 0 {
		return &failure{code: s.code, kind: "hook_failed", msg: fmt.Sprintf("%s exited with code %d", flag, s.code)}
	}
	return err
}

// reign leads without a command.
func (e *election) reign(held *redlatch.Held) error {
	began := time.Now()
	for {
		select {
		case <-held.Context().Done():
			var lost *redlatch.LostError
			errors.As(context.Cause(held.Context()), &lost)
			e.warn("LOST %s after %s: %s (%s)", e.name, duration.Format(time.Since(began)), &lost.Loss, e.store.name)
			_ = e.release(held, nil)
			return &failure{code: codeLost, kind: "lost", msg: "lost lock " + e.name}
		case <-e.waiting.store.changed:
			e.tellRenewal(held)
		case sig := <-e.signals:
			if slices.Contains(resigning, sig) {
				e.leaving.Store(true)
				_ = e.release(held, nil)
				return &failure{code: 128 + signalNumber(sig), kind: "interrupted", msg: "resigned from " + e.name + ": interrupted by " + signalName(sig)}
			}
		}
	}
}

// pause says why a term is over and waits before the next campaign. The error is that it was
// told to end.
func (e *election) pause(why error, d time.Duration) error {
	var f *failure
	var text string
	if why != nil {
		f = explain(why)
		text = f.msg
	} else {
		text = fmt.Sprintf("%s exited with code %d", e.command.Args[0], e.code)
	}
	e.result.Renewals = e.renewals.Load()
	e.result.conclude(f)
	if e.json {
		e.document(e.err, e.result)
	}
	e.warn("%s; campaigning for %s again in %s", text, e.name, duration.Format(d.Round(100*time.Millisecond)))
	end := time.After(d)
	for {
		select {
		case <-end:
			return nil
		case sig := <-e.signals:
			if slices.Contains(resigning, sig) {
				return interrupted(sig, "waiting")
			}
		}
	}
}

// backoff grows from a second to a minute, with jitter: others shall lead where this one
// cannot, and a command that always fails shall not keep the machine busy.
func backoff(fails int) time.Duration {
	d := min(time.Second<<min(fails-1, 6), time.Minute)
	return d/2 + rand.N(d/2)
}
