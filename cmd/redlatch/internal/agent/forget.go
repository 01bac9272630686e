package agent

import (
	"context"

	"github.com/redlatch/redlatch/flight"
	"github.com/redlatch/redlatch/once"
)

type forgetRequest struct {
	header

	Name  string  `json:"name"`
	Value *string `json:"value"`
}

func (r *forgetRequest) start(ctx context.Context, s *session, c call) error {
	g, err := flight.New(s.Locks, flight.Options{})
	if err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	return c.respondAsync(func() (response, error) {
		if r.Value != nil {
			return response{}, g.ForgetIf(ctx, r.Name, *r.Value)
		}
		return response{}, g.ForgetStored(ctx, r.Name, once.MaxWindow) // any lifetime selects the same lock
	})
}
