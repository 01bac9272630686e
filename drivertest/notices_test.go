package drivertest

import (
	"testing"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/memstore"
)

// noticeFilter is a wrapper with optional defects.
type noticeFilter struct {
	driver.Store

	dropRestarts, dropBreaks, neverStops bool
}

func (s noticeFilter) Notify(f func(driver.Notice)) func() {
	stop := s.Store.Notify(func(n driver.Notice) {
		if n.ID == "" && !s.dropRestarts || n.ID != "" && !s.dropBreaks {
			f(n)
		}
	})
	if s.neverStops {
		return func() {}
	}
	return stop
}

func TestCheckWrapperDetectsDroppedNotices(t *testing.T) {
	for _, filter := range []noticeFilter{{}, {dropRestarts: true}, {dropBreaks: true}, {neverStops: true}} {
		correct := filter == noticeFilter{}
		r := &recorder{ctx: t.Context()}
		CheckWrapper(r, memstore.New(), func(s driver.Store) driver.Store { filter.Store = s; return filter })
		if (len(r.faults) == 0) != correct {
			t.Errorf("%+v: got failures %q", filter, r.faults)
		}
	}
}
