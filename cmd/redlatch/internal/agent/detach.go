package agent

import (
	"context"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
)

// tokenRequest is the first step of detaching a hold, and a release with detach is the second. The
// hold survives any failure of the first.
type tokenRequest renewRequest

func (r *tokenRequest) start(ctx context.Context, s *session, c call) error {
	h, err := s.findDetachable(r.Hold)
	if err != nil {
		return err
	}
	return c.respondAsync(func() (response, error) {
		if err := h.renew(ctx, r.TTL.Duration); err != nil {
			return response{}, err
		}
		status, err := h.status(c)
		if err == nil {
			status.Token = h.held.Load().Token()
		}
		return status, err
	})
}

func (s *session) findDetachable(id uint64) (*hold, error) {
	h, err := s.findGranted(id)
	if err != nil {
		return nil, err
	}
	return h, h.checkDetachable()
}

func (h *hold) checkDetachable() error {
	s := h.session
	switch {
	case h.once != nil || h.multi != nil || h.job.History || h.options.HoldAtLeast > 0:
		return invalidf("only a single lock can be detached, without once, history or hold_at_least")
	case s.Locks.Features().ProcessBound && s.Unbind == nil:
		return errorf(codeUnsupported, "this store's locks end with their process, so they cannot be detached")
	}
	return nil
}

// detach stops renewing the lock, and lets it outlive the agent.
func (h *hold) detach(held *redlatch.Held) error {
	s, token := h.session, held.Token()
	held.Abandon()
	if s.Unbind == nil {
		return nil
	}
	if err := s.Unbind(h.name, token, time.Duration(h.ttl.Load())); err != nil {
		_ = s.Locks.Release(context.Background(), h.name, token) // otherwise it expires
		return errorf(exit.KindLost, "lock %q was lost while it was being detached: %s", h.name, s.agent.cfg.Explain(err).Message)
	}
	return nil
}
