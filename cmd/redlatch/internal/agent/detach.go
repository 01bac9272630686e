package agent

import (
	"context"
	"errors"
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

func (r *releaseRequest) checkDetach(s *session) error {
	h, err := s.findDetachable(r.Hold)
	if err != nil {
		return err
	}
	if r.TTL.set && !h.withToken {
		return invalidf("ttl_ms requires a hold that was acquired with acquire_token; send it with token instead")
	}
	return nil
}

// finalRetryDelay separates the attempts of extendFinally.
const finalRetryDelay = 250 * time.Millisecond

// extendFinally extends the lease of a lock that is about to be detached, unless ttl is 0. A client
// that sends the request one way cannot repeat it, so the agent retries until the current lease ends.
func (h *hold) extendFinally(held *redlatch.Held, ttl time.Duration) error {
	if ttl == 0 {
		return nil
	}
	end := held.Until()
	for {
		err := h.renew(context.Background(), ttl)
		mayRecover := errors.Is(err, redlatch.ErrUnavailable) && time.Now().Before(end)
		if !mayRecover {
			return err
		}
		time.Sleep(finalRetryDelay)
	}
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
