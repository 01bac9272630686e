package jobstate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/internal/register"
	"github.com/redlatch/redlatch/lease"
)

const (
	// MaxExpect is the longest expectation. A history is kept for twice as long.
	MaxExpect = 180 * 24 * time.Hour

	// startDelay is how long a run lasts before its start is recorded. Shorter runs cost one write.
	startDelay = time.Second

	// degradedTimeout limits the write for a run that began during an outage, which may not be over.
	degradedTimeout = time.Second
)

// CheckExpect returns ErrInvalid unless expect is 0 or a valid expectation.
func CheckExpect(expect time.Duration) error {
	if expect != 0 && (expect < time.Millisecond || expect > MaxExpect) {
		return invalid("the expected interval %v must be between 1ms and 180 days", expect)
	}
	return nil
}

// Recorder records one run in its job's history.
//
// Its first write starts with the run, reads the history, and then waits for the result or for
// startDelay. Half of a short run's calls therefore overlap its work.
type Recorder struct {
	store  *Store
	job    string
	expect time.Duration
	run    atomic.Pointer[Run] // the state to write; nil after Cancel
	began  lease.Instant

	ctx     context.Context // never canceled
	timeout time.Duration   // of Finish
	timer   *time.Timer
	ready   chan struct{} // closed by the timer, or by the method that stops it
	first   chan bool     // reports whether the first write stored the result
}

var errCanceled = errors.New("the run was canceled")

// Start begins to record a run under held, whose name is job or job@PERIOD. It does not block, and
// uses only the values of ctx. The caller must call Finish exactly once.
//
// An expect of 0 keeps the stored expectation, so that a manual run does not disable an alert.
func (s *Store) Start(ctx context.Context, job string, held *redlatch.Held, expect time.Duration) *Recorder {
	r := &Recorder{
		store: s, job: job, expect: expect, began: elapsed.Now(),
		ctx: context.WithoutCancel(ctx), timeout: writeTimeout, ready: make(chan struct{}), first: make(chan bool, 1),
	}
	run := Run{Fence: held.Fence(), Outcome: Running, Host: held.Owner().Host}
	if period, ok := strings.CutPrefix(held.Name(), job+"@"); ok {
		run.Period = period
	}
	r.run.Store(&run)
	r.timer = time.AfterFunc(startDelay, func() { close(r.ready) })
	if held.Degraded() != nil { // other hosts cannot see a degraded hold, so its start would look abandoned
		r.timeout = degradedTimeout
		r.first <- false
		return r
	}
	go func() {
		written, err := r.write(r.ctx)              // after a failure, Finish writes again and reports its error
		r.first <- err == nil && written != Running // mutant: start-before-result
	}()
	return r
}

// Finish records the result. Call it after the release, so that it does not prolong the hold. It
// gives up after 10 s. Its error is a warning, and must not fail the job. r may be nil.
func (r *Recorder) Finish(outcome Outcome, exitCode int) error {
	if r == nil {
		return nil
	}
	run := *r.run.Load()
	run.Outcome, run.ExitCode, run.Duration = outcome, exitCode, elapsed.Now().Sub(r.began)
	ctx, cancel := context.WithTimeout(r.ctx, r.timeout)
	defer cancel()
	r.run.Store(&run)
	if r.timer.Stop() {
		close(r.ready)
	}
	if <-r.first {
		return nil
	}
	if _, err := r.write(ctx); err != nil {
		return fmt.Errorf("cannot record the run of %q in its history: %w", r.job, err)
	}
	return nil
}

// Cancel replaces Finish for a run whose work never began. It records nothing, unless the start is
// already in the history. r may be nil.
func (r *Recorder) Cancel() error {
	if r == nil || !r.timer.Stop() {
		return r.Finish("canceled", 0)
	}
	r.run.Store(nil)
	close(r.ready)
	<-r.first
	return nil
}

// write stores the run's state once it is ready, and returns the outcome that it stored.
func (r *Recorder) write(ctx context.Context) (written Outcome, err error) {
	err = r.store.addRun(ctx, r.job, r.expect, func(readAt time.Time) (Run, time.Time, error) {
		start := readAt.Add(-elapsed.Now().Sub(r.began))
		<-r.ready
		state := r.run.Load()
		if state == nil {
			return Run{}, readAt, errCanceled
		}
		run := *state
		run.Start, written = start, run.Outcome
		return run, start.Add(elapsed.Now().Sub(r.began)), nil
	})
	return written, err
}

// Record adds a run with a given start time to a job's history.
func (s *Store) Record(ctx context.Context, job string, expect time.Duration, run Run) error {
	return s.addRun(ctx, job, expect, func(now time.Time) (Run, time.Time, error) { return run, now, nil })
}

// A runSource receives the store's time when the history was read. It may block, so it returns the
// store's current time with the run.
type runSource func(readAt time.Time) (run Run, now time.Time, err error)

// addRun stores the run that source returns. A damaged history counts as empty.
func (s *Store) addRun(ctx context.Context, job string, expect time.Duration, source runSource) error {
	if err := cmp.Or(checkName(job), CheckExpect(expect)); err != nil {
		return err
	}
	record := s.historyRecord(job)
	return s.update(ctx, record, func(v register.Value) (string, time.Duration, error) {
		h, err := decode[storedHistory](record, v.Text)
		if errors.Is(err, errNewer) {
			return "", 0, err
		}
		h.Version, h.Job, h.Expect = formatVersion, job, cmp.Or(expect.Milliseconds(), h.Expect)
		r, now, err := source(v.Now)
		if err != nil {
			return "", 0, err
		}
		h.add(storedRun{r.Fence, r.Period, r.Start.UnixMilli(), r.Duration.Milliseconds(), r.Outcome, r.ExitCode, truncate(r.Host, maxIdentity)}, now)
		return h.encodeToFit(), max(Retention, 2*time.Duration(h.Expect)*time.Millisecond), nil
	})
}

// add inserts a run, or replaces an earlier entry for it. Results can arrive in any order, because
// they are written after the release.
func (h *storedHistory) add(run storedRun, now time.Time) {
	h.Runs = slices.DeleteFunc(h.Runs, func(r storedRun) bool { return r.Fence == run.Fence && r.Period == run.Period }) // mutant: run-recorded-once
	h.Runs = append(h.Runs, run)
	slices.SortFunc(h.Runs, func(a, b storedRun) int { return cmp.Or(cmp.Compare(b.Start, a.Start), cmp.Compare(b.Fence, a.Fence)) })
	h.First = min(cmp.Or(h.First, run.Start), run.Start)
	switch {
	case run.Outcome == Succeeded:
		h.Success = lastToEnd(h.Success, &run, now)
	case run.Outcome.IsFailure():
		h.Failure = lastToEnd(h.Failure, &run, now)
	}
}

func (r *storedRun) end() int64 { return r.Start + r.Duration }

// lastToEnd returns the later of two runs. An old one that ends in the future was recorded by a
// wrong clock, and would keep the job from ever being late.
func lastToEnd(old, run *storedRun, now time.Time) *storedRun {
	if old != nil && old.end() > run.end() && old.end() <= now.UnixMilli() {
		return old
	}
	return run
}

// encodeToFit drops the oldest runs until the history fits in a register.
func (h *storedHistory) encodeToFit() string {
	for {
		if text := encode(h); len(text) <= register.MaxText || len(h.Runs) == 1 {
			return text
		}
		h.Runs = h.Runs[:len(h.Runs)-1]
	}
}
