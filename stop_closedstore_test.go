package redlatch_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/hookstore"
	"github.com/redlatch/redlatch/memstore"
)

func TestClosedClientIsNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errClient := errors.New("the client is closed")
		closed := make(chan struct{})
		l, err := redlatch.New(hookstore.New(memstore.New(), func(_ context.Context, c hookstore.Call) error {
			select {
			case <-closed:
				return &driver.Fault{Kind: driver.Unavailable, Err: errClient, Closed: true}
			default:
				return c.Send()
			}
		}), redlatch.Config{})
		if err != nil {
			t.Fatal(err)
		}
		mustLock(t, l, "held", redlatch.Options{})

		began := time.Now()
		err = l.Do(t.Context(), "job", redlatch.Options{}, func(context.Context, *redlatch.Held) error {
			close(closed)
			return nil
		})
		mustBe(t, err, redlatch.ErrNotReleased)
		_, err = l.TryLock(t.Context(), "withdrawn", redlatch.Options{})
		mustBe(t, err, redlatch.ErrUnavailable, errClient)
		mustBe(t, l.Close(t.Context()), redlatch.ErrUnavailable, errClient)
		if took := time.Since(began); took != 0 {
			t.Errorf("the calls took %v", took)
		}
	})
}
