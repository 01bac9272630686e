package agent

import (
	"context"
	"errors"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/lease"
)

// ending is a request that ends a hold.
type ending struct {
	call   call
	unused bool // the work never started
	failed bool
	value  string
}

type releaseRequest struct {
	header

	Hold   uint64 `json:"hold"`
	Failed bool   `json:"failed"`
	Value  string `json:"value"`
	Binary []byte `json:"value_base64"`
}

func (r *releaseRequest) start(_ context.Context, s *session, c call) error {
	if r.Value != "" && len(r.Binary) > 0 {
		return invalidf("value and value_base64 are mutually exclusive")
	}
	if !s.holds.end(r.Hold, &ending{call: c, failed: r.Failed, value: r.Value + string(r.Binary)}) {
		return notHeld(r.Hold)
	}
	return nil
}

type cancelRequest struct {
	header

	Hold uint64 `json:"hold"`
}

func (r *cancelRequest) start(_ context.Context, s *session, c call) error {
	if r.Hold == 0 {
		return invalidf("cancel requires hold")
	}
	if !s.holds.end(r.Hold, &ending{call: c, unused: true}) { // mutant: agent-cancel-unused
		c.respond(response{}, nil)
	}
	return nil
}

// release releases the lock and responds to e, which is nil if the connection ended.
func (h *hold) release(held *redlatch.Held, e *ending) {
	recorder := h.job.recorder
	switch {
	case e == nil:
		outcome := jobstate.Abandoned
		if err := held.Unlock(); errors.Is(err, redlatch.ErrLost) {
			outcome = jobstate.Lost
		}
		h.session.warnOf(recorder.Finish(jobstate.Result{Outcome: outcome}))
	case e.unused:
		_ = held.UnlockUnused() // a failure is retried in the background
		h.session.warnOf(recorder.Cancel())
		e.call.respond(response{}, nil)
	default:
		r, err := h.finish(held, e)
		outcome := jobstate.Succeeded
		if errors.Is(err, redlatch.ErrLost) {
			outcome = jobstate.Lost
		} else if e.failed {
			outcome = jobstate.Failed
		}
		h.session.warnOf(recorder.Finish(jobstate.Result{Outcome: outcome}))
		e.call.respond(r, err)
	}
}

// finish releases the lock after the client's work.
func (h *hold) finish(held *redlatch.Held, e *ending) (r response, err error) {
	switch {
	case h.abandoned.Load():
		return r, h.endError()
	case h.once != nil:
		r.Warnings, err = h.once.finish(held, e, h.options.TTL)
	default:
		err = held.Unlock()
	}
	if lost, ok := errors.AsType[*redlatch.LostError](err); err == nil || ok && lost.Loss.Why != lease.Unsealed {
		return r, err
	}
	// The work was protected, so the error must not suggest repeating it.
	return r, errorf(codeNotReleased, "the store did not confirm the release of %q: %s", h.name, h.session.agent.cfg.Explain(err).Message)
}
