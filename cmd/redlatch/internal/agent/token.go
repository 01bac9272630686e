package agent

import (
	"context"
	"errors"

	"github.com/redlatch/redlatch"
)

// acquireTokenRequest acquires an exclusive lock for a client that also reads and extends it in the
// store. The store can therefore have the lock after the agent has lost it.
type acquireTokenRequest struct {
	header
	lockFields

	Outlive bool `json:"outlive"`
}

func (r *acquireTokenRequest) start(ctx context.Context, s *session, c call) error {
	h, err := r.newHold(s, s.Defaults(r.Name), Forever)
	if err != nil {
		return err
	}
	if err := h.checkDetachable(); err != nil {
		return err
	}
	h.withToken, h.outlive = true, r.Outlive
	return h.start(ctx, c)
}

// startWithToken releases a lock whether or not this agent still holds it.
func (r *releaseRequest) startWithToken(s *session, c call) error {
	switch {
	case r.Name == "" || r.Token == "":
		return invalidf("name and token must be specified together")
	case r.Detach:
		return invalidf("token and detach are mutually exclusive")
	}
	if h := s.holds.find(r.Hold); h != nil && !h.withToken {
		return invalidf("token requires a hold that was acquired with acquire_token")
	}
	if s.holds.end(r.Hold, &ending{call: c, token: r.Token}) {
		return nil
	}
	return c.respondAsync(func() (response, error) {
		return response{}, s.releaseToken(r.Name, r.Token)
	})
}

// releaseToken completes even if the client disconnects.
func (s *session) releaseToken(name, token string) error {
	err := s.Locks.Release(context.Background(), name, token)
	if errors.Is(err, redlatch.ErrNotHeld) || errors.Is(err, redlatch.ErrHeld) {
		return errorf(codeNotHeld, "lock %q is not held with this token", name)
	}
	return err
}
