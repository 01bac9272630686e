package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/duration"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/quorum"
)

// firstProgress is when a wait is first told: a shorter one is not worth a line.
const firstProgress = 300 * time.Millisecond

// waiting is what a person is told while we wait, and how long we wait for a store that
// does not answer.
type waiting struct {
	r     *running
	began time.Time

	tell  *time.Timer
	told  bool
	lines int  // of a log
	live  bool // there is a line on the terminal that is written anew

	store  *watched
	silent error       // not nil: it does not answer
	said   bool        // that it does not
	giveUp *time.Timer // runs while it does not
}

func newWaiting(r *running) *waiting {
	return &waiting{r: r, store: &watched{Store: r.store, changed: make(chan struct{}, 1)}}
}

func (w *waiting) begin() {
	*w = waiting{r: w.r, store: w.store, began: time.Now()}
	w.r.outage = false
	w.tell = time.NewTimer(firstProgress)
	w.giveUp = time.NewTimer(w.r.o.retryStart)
	switch {
	case w.r.o.retryStart == 0, // the first call has its time, and is the only one
		w.r.o.onUnavailable == keepTrying, w.r.o.onUnavailable == onThisHost: // nothing is given up
		w.giveUp.Stop()
	}
}

// progress tells that we wait and for whom: on a terminal in one line that is written
// anew each second, in a log at first, after 10 s, after a minute, and then every five.
func (w *waiting) progress() {
	switch {
	case w.silent != nil:
		w.progressSilent() // and there is nobody to ask
		return
	case w.r.o.wait == 0, w.r.o.progress.never:
		return
	}
	who := w.r.waitsFor()
	if who == free { // which is no news of a wait
		w.tell.Reset(firstProgress)
		return
	}
	w.told = true
	if w.r.o.progress.every == 0 && w.r.terminal && w.r.wantsLiveOutput() {
		w.live = true
		fmt.Fprintf(w.r.err, eraseLine+"redlatch: waiting for %s (%s) - %s, %s",
			w.r.name, duration.Format(time.Since(w.began).Truncate(time.Second)), who, w.r.limit())
		w.tell.Reset(time.Second)
		return
	}
	w.r.info("waiting for %s - %s, %s", w.r.name, who, w.r.limit())
	if w.r.campaigns {
		return // for days, where all is well
	}
	if w.r.o.progress.every > 0 {
		w.tell.Reset(w.r.o.progress.every)
		return
	}
	pauses := []time.Duration{10 * time.Second, 50 * time.Second, 5 * time.Minute}
	w.tell.Reset(pauses[min(w.lines, len(pauses)-1)])
	w.lines++
}

// progress tells once that we wait, and for whom.
func (r *running) progress() { r.info("waiting for %s - %s, %s", r.name, r.waitsFor(), r.limit()) }

func (r *running) limit() string {
	if r.o.wait == forever {
		return "with no timeout"
	}
	return "up to " + duration.Format(r.o.wait)
}

// eraseLine clears the terminal's current line.
const eraseLine = "\r\x1b[K"

// wantsLiveOutput reports whether a progress line on a terminal may be updated in place.
func (c *console) wantsLiveOutput() bool {
	return !c.quiet && !c.json && !c.jsonLog && os.Getenv("TERM") != "dumb" && os.Getenv("CI") == ""
}

// clear erases the progress line to make room for other messages.
func (w *waiting) clear() {
	if w.live {
		w.live = false
		fmt.Fprint(w.r.err, eraseLine)
	}
}

func (w *waiting) end() {
	w.clear()
	w.tell.Stop()
	w.giveUp.Stop()
}

// answered looks whether the store answers.
func (w *waiting) answered() {
	since, err := w.store.silence()
	before := w.silent
	w.silent = err
	if err == nil {
		w.giveUp.Stop()
	}
	switch {
	case err == nil && before != nil:
		w.said = false
		w.tell.Reset(0)
	case err != nil && before == nil:
		w.tell.Reset(firstProgress)
		if w.r.o.onUnavailable != keepTrying {
			w.giveUp.Reset(time.Until(since.Add(w.r.o.retryStart)))
		}
	}
}

// progressSilent reports, once per outage, that the store is unavailable.
func (w *waiting) progressSilent() {
	w.tell.Reset(time.Second)
	if w.said {
		return
	}
	if hasType[*quorum.WarmupError](w.silent) && w.r.o.onUnavailable != keepTrying {
		return // either it ends within --retry-start, or the final error reports it
	}
	w.said = true
	w.clear()
	how := "trying for " + duration.Format(w.r.o.retryStart)
	if w.r.o.onUnavailable == keepTrying {
		how = "still retrying"
	}
	w.r.info("%s: %v; %s", w.r.store.name, explain(w.unavailable()).msg, how)
}

// unavailable is the error of a store that has not answered for too long.
func (w *waiting) unavailable() error {
	var some *quorum.NoQuorumError // says who did not answer
	if w.silent == nil || errors.Is(w.silent, context.DeadlineExceeded) && !errors.As(w.silent, &some) {
		return fmt.Errorf("%w: %w", redlatch.ErrUnavailable, context.DeadlineExceeded)
	}
	return fmt.Errorf("%w: %w", redlatch.ErrUnavailable, w.silent)
}

// tellRenewal says that the lock is not renewed, and how long it is still held, and then that it is renewed again.
func (r *running) tellRenewal(held *redlatch.Held) {
	if held == nil || !held.Valid() {
		return // the loss is told
	}
	switch err := r.waiting.store.renewal(); {
	case err != nil && !r.outage:
		left := time.Until(held.Until()) - r.o.grace - r.o.reserve()
		r.warn("%s: %s; %s cannot be renewed and will be lost in %s unless the store recovers", r.store.name, explain(err).msg, r.name, duration.Format(max(left, 0).Round(time.Second)))
		r.outage = true
	case err == nil && r.outage:
		r.info("renewal of %s has resumed", r.name)
		r.outage = false
	}
}

// watched is a store that remembers since when it does not answer the calls by which a
// lock is got.
type watched struct {
	driver.Store

	changed chan struct{} // capacity 1

	mu         sync.Mutex
	since      time.Time
	err        error
	notRenewed error           // why the last renewal failed; nil: it did not
	ids        map[string]bool // of our claims
}

// Renew notes whether renewals reach the store.
func (s *watched) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	out := s.Store.Renew(ctx, refs)
	var err error
	for _, o := range out {
		err = cmp.Or(err, o.Err)
	}
	s.mu.Lock()
	s.notRenewed = err
	s.mu.Unlock()
	s.tell()
	return out
}

func (s *watched) renewal() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.notRenewed
}

func (s *watched) Join(ctx context.Context, name string, claim lease.Claim) (lease.Standing, error) {
	s.mu.Lock()
	if s.ids == nil {
		s.ids = make(map[string]bool)
	}
	s.ids[claim.ID] = true
	s.mu.Unlock()
	sent := time.Now()
	st, err := s.Store.Join(ctx, name, claim)
	s.note(sent, err)
	return st, err
}

// Wait may rightly take its time: a silence begins with its end.
func (s *watched) Wait(ctx context.Context, name, id string, rev uint64) (lease.Standing, error) {
	st, err := s.Store.Wait(ctx, name, id, rev)
	s.note(time.Now(), err)
	return st, err
}

func (s *watched) note(since time.Time, err error) {
	s.mu.Lock()
	if s.err == nil {
		s.since = since
	}
	s.err = nil
	if unanswered(err) {
		s.err = err
	} else {
		s.notRenewed = nil // that was another claim's: this one begins with an answer
	}
	s.mu.Unlock()
	s.tell()
}

func (s *watched) tell() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// asked reports whether the claim with that ID is one of ours.
func (s *watched) asked(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ids[id]
}

func (s *watched) silence() (since time.Time, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.since, s.err
}

// unanswered reports whether an error says that there was no answer, or none for now.
// After any other there is nothing to try again for.
func unanswered(err error) bool {
	var fault *driver.Fault
	var mode *lease.ModeError
	switch {
	case err == nil, errors.Is(err, lease.ErrQueueFull), errors.As(err, &mode):
		return false
	case errors.As(err, &fault):
		return fault.Kind == driver.Unavailable
	}
	return true
}
