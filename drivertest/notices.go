package drivertest

import (
	"slices"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// CheckWrapper checks that a store built on another one forwards its notices, synchronously and
// unchanged, until the subscription stops. [Run] cannot check this, because it cannot make a server
// restart. A wrapper that drops the resulting notice lets a holder run on after its lock is gone.
//
// wrap is called once, with a store that behaves like inner. CheckWrapper closes the result.
func CheckWrapper(t T, inner driver.Store, wrap func(driver.Store) driver.Store) {
	t.Helper()
	source := &noticeSource{Store: inner}
	wrapper := wrap(source)
	var got []driver.Notice
	stop := wrapper.Notify(func(n driver.Notice) { got = append(got, n) })

	id := lease.NewID()
	want := []driver.Notice{{}, {Name: "test/notice", ID: id, Seal: lease.Seal{Victim: id, By: "operator", Reason: "stuck"}}}
	for _, n := range want {
		source.notices.Tell(n)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the wrapper forwarded the notices %+v, want %+v", got, want)
	}

	stop()
	got = nil
	source.notices.Tell(driver.Notice{})
	if len(got) > 0 {
		t.Errorf("the wrapper forwarded a notice after the subscription stopped")
	}
	if err := wrapper.Close(); err != nil {
		t.Errorf("close: %v", err)
	}
}

// noticeSource is a store whose notices come from the test.
type noticeSource struct {
	driver.Store

	notices driver.Notices
}

func (s *noticeSource) Notify(f func(driver.Notice)) (stop func()) { return s.notices.Notify(f) }
