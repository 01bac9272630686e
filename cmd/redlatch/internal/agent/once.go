package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/period"
	"github.com/redlatch/redlatch/once"
)

type onceRequest struct {
	header
	lockFields
	windowFields

	Attempts    int    `json:"attempts"`
	KeepFailed  bool   `json:"keep_failed"`
	FailedFor   millis `json:"failed_for_ms"`
	Fingerprint string `json:"fingerprint"`
}

func (r *onceRequest) start(ctx context.Context, s *session, c call) error {
	p, lock, err := r.period(r.Name)
	switch {
	case err != nil:
		return err
	case r.Attempts < 0 || r.Attempts > once.MaxAttempts:
		return invalidf("attempts must be from 1 to %d", once.MaxAttempts)
	case r.FailedFor.Duration > r.After.Duration:
		return invalidf("failed_for_ms requires after_ms and must not exceed it")
	}
	d := s.Defaults(r.Name)
	if r.After.set {
		d.History, d.Expect = false, 0 // cache entries are not jobs, and there can be any number
	}
	h, err := r.newHold(s, d, 0)
	if err != nil {
		return err
	}
	if r.Slot != "" {
		labels := map[string]string{inventory.SlotLabel: "yes"}
		maps.Copy(labels, h.options.Labels)
		h.options.Labels = labels
	}
	p.Attempts, p.KeepFailed = r.Attempts, r.KeepFailed
	h.once = &onceJob{session: s, period: p, key: flightKey{lock, r.Fingerprint}, failedFor: r.FailedFor.Duration, isCache: r.After.set}
	return h.start(ctx, c)
}

// onceJob is the part of a hold that records its run.
type onceJob struct {
	session   *session
	period    *period.Period
	key       flightKey
	failedFor time.Duration
	isCache   bool // the record is useless without its value
	began     time.Time
}

// lock acquires the period's lock, unless the job is done.
func (j *onceJob) lock(ctx context.Context, o redlatch.Options, wait time.Duration) (*redlatch.Held, error) {
	if wait == 0 {
		return j.take(ctx, o, false)
	}
	if wait == Forever {
		wait = maxDuration
	}
	limited, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	held, err := j.session.flights.do(limited, j.key, func() (*redlatch.Held, error) { return j.take(limited, o, true) })
	if errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, redlatch.ErrHeld) && !errors.Is(err, redlatch.ErrUnavailable) {
		return j.take(ctx, o, false) // the wait ended locally, so only the store knows the reason
	}
	return held, err
}

func (j *onceJob) take(ctx context.Context, o redlatch.Options, wait bool) (*redlatch.Held, error) {
	// The name already has the request's period, which may be over by now. Every adds no other.
	return once.Take(ctx, j.session.Locks, j.key.lock, once.Every(once.MaxWindow), once.Options{Lock: o, Wait: wait, Fingerprint: j.key.fingerprint})
}

// begin counts the attempt.
func (j *onceJob) begin(ctx context.Context, held *redlatch.Held) error {
	j.began = time.Now()
	return j.period.Begin(ctx, j.session.Locks, held)
}

// finish releases the lock, and records the run if it counts for the period.
func (j *onceJob) finish(held *redlatch.Held, e *ending, ttl time.Duration) (warnings []string, err error) {
	run := once.Record(held, j.began, e.value, nil)
	run.Fingerprint = j.key.fingerprint
	if e.failed {
		run.Failed, run.Value = true, cmp.Or(run.Value, "the job failed")
		return nil, j.finishFailed(held, run, ttl)
	}
	if len(e.value) > once.MaxValue {
		warnings = []string{fmt.Sprintf("the result of %q was not stored: %d bytes exceed the limit of %d", held.Name(), len(e.value), once.MaxValue)}
		if j.isCache {
			return warnings, held.Unlock()
		}
		run.Value = ""
	}
	return warnings, once.Keep(held, j.period.Window, run, j.period.Now)
}

func (j *onceJob) finishFailed(held *redlatch.Held, run once.Done, ttl time.Duration) error {
	p := j.period
	switch {
	case j.failedFor > 0:
		return once.Keep(held, once.After(j.failedFor), run, p.Now)
	case p.KeepFailed:
		return once.Keep(held, p.Window, run, p.Now)
	}
	err := held.Unlock()
	if err == nil && !j.isCache {
		_ = p.SaveFailure(context.Background(), j.session.Locks, run, ttl) // only once --status reads it
	}
	return err
}
