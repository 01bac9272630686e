package agent

import (
	"context"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// guardTimeout equals the Locker's limit for a call to the store.
const guardTimeout = lease.CallTimeout

type guardRequest struct {
	header

	Hold   uint64   `json:"hold"`
	Script string   `json:"script"`
	Keys   []string `json:"keys"`
	Args   [][]byte `json:"args_base64"`
}

func (r *guardRequest) start(ctx context.Context, s *session, c call) error {
	h, err := s.findGranted(r.Hold)
	switch {
	case err != nil:
		return err
	case h.multi != nil:
		return invalidf("a guard checks a single lock, but this hold has several")
	case s.NewGuard == nil:
		return errorf(codeUnsupported, "a guard requires a Redis store other than Redlock, but the store is %s: "+
			"use the lock's fence instead, or in a test, override the store with a Redis server", s.Store)
	}
	args := make([]any, len(r.Args))
	for i, arg := range r.Args {
		args[i] = arg
	}
	return c.respondAsync(func() (response, error) {
		held := h.held.Load()
		if !held.Valid() {
			return response{}, h.endError()
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), guardTimeout)
		defer cancel()
		result, err := s.NewGuard(r.Script).Run(ctx, held, r.Keys, args...)
		if err != nil {
			return response{}, guardError(err)
		}
		return response{Result: encodeResult(result)}, nil
	})
}

// guardError classifies the error of a guard, which does not pass through the Locker.
func guardError(err error) error {
	fault, ok := errors.AsType[*driver.Fault](err)
	switch {
	case errors.Is(err, redlatch.ErrLost):
		return err
	case !ok:
		return errorf(codeScript, "%v", err)
	case fault.Kind == driver.Refused:
		return invalidf("%v", fault.Err)
	}
	return diagnose.ExplainDriver(err)
}

// encodeResult converts a script's result to values that JSON preserves.
func encodeResult(result any) any {
	switch v := result.(type) {
	case string:
		if !utf8.ValidString(v) {
			return map[string][]byte{"base64": []byte(v)}
		}
		return v
	case []any:
		for i := range v {
			v[i] = encodeResult(v[i])
		}
		return v
	case nil, int64, bool:
		return v
	}
	return fmt.Sprint(result) // an error in a list, or a type of RESP3
}
