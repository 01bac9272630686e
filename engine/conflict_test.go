package engine

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// overtaken is a Backend on which another client changes the record before every write.
type overtaken struct {
	Backend

	changeRecord func()
}

func (o overtaken) Swap(context.Context, Record, Record) (bool, error) {
	o.changeRecord()
	return false, nil
}

// The server is not rejecting the write, so the call must be Crowded, which callers retry.
func TestLongContentionIsNotARejectedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory(time.Millisecond)
		rival, holder := newStore(t, m), claim(long)
		join(t, rival, holder, lease.Held)
		s := newStore(t, overtaken{Backend: m, changeRecord: func() {
			rival.Renew(t.Context(), []driver.Ref{ref(holder)})
		}})

		ctx, cancel := context.WithTimeout(t.Context(), lease.CallTimeout)
		defer cancel()
		_, err := s.Join(ctx, name, claim(long))
		if errors.Is(err, errRejected) || !driver.Crowded(err) {
			t.Errorf("Join failed with %v; crowded is %v", err, driver.Crowded(err))
		}
	})
}
