package degrade_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
)

// rejecting is a primary whose joins fail with err.
type rejecting struct {
	driver.Store
	err error
}

func (r rejecting) Join(context.Context, string, lease.Claim) (lease.Standing, error) {
	return lease.Standing{}, r.err
}

func TestOnlyRecognizedOutageFallsBack(t *testing.T) {
	unknown := errors.New("unknown")
	for name, cause := range map[string]error{
		"unrecognized": &driver.Fault{Err: unknown, Unrecognized: true},
		"unclassified": unknown,
		"another mode": &lease.ModeError{},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := newHost(t, memstore.New())
			a.primary.Store = rejecting{a.primary.Store, cause}
			if _, err := a.process(redlatch.Observer{}).TryLock(t.Context(), "x", redlatch.Options{}); !errors.Is(err, cause) {
				t.Errorf("%s: TryLock = %v, want the primary's error", name, err)
			}
		})
	}
}
