package quorum_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/quorum"
)

// hinting is a server that records requests for hints and lets the test send them.
type hinting struct {
	*node
	driver.Notices
	requests chan lease.Claim
}

func (h *hinting) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	st, err := h.node.Join(ctx, name, c)
	if st.State == lease.Busy && c.Hint {
		select {
		case h.requests <- c:
		default:
		}
	}
	return st, err
}

func (h *hinting) free(name string) { h.Tell(driver.Notice{Name: name, Free: true}) }

// A waiter acquires the lock immediately after a majority of hints, and shortly after a single one.
func TestHintTriggersPoll(t *testing.T) {
	for what, c := range map[string]struct{ report, within int }{
		"by a majority":   {2, 0},
		"by one of three": {1, 10},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := cluster(3)
				var all []*hinting
				var members []quorum.Member
				for i, n := range nodes {
					all = append(all, &hinting{node: n, requests: make(chan lease.Claim, 1)})
					members = append(members, quorum.Member{Name: string(rune('a' + i)), Store: all[i]})
				}
				s, err := quorum.New(members, quorum.Options{})
				if err != nil {
					t.Fatal(err)
				}
				defer s.Close()
				waiter, err := redlatch.New(s, redlatch.Config{})
				if err != nil {
					t.Fatal(err)
				}
				defer func() { _ = waiter.Close(t.Context()) }()
				holder := locker(t, nodes)
				first, err := holder.Lock(t.Context(), "x", redlatch.Options{TTL: 10 * time.Second})
				if err != nil {
					t.Fatal(err)
				}
				got := make(chan time.Time)
				go func() {
					second, err := waiter.Lock(t.Context(), "x", redlatch.Options{TTL: 10 * time.Second})
					at := time.Now()
					if err != nil {
						t.Error(err)
					} else if err := second.Unlock(); err != nil {
						t.Error(err)
					}
					got <- at
				}()
				select {
				case <-all[0].requests:
				case <-time.After(5 * time.Second):
					t.Fatal("the waiter requested no hint")
				}
				synctest.Wait()
				if err := first.Unlock(); err != nil {
					t.Fatal(err)
				}
				synctest.Wait() // let the release reach the third server
				began := time.Now()
				for _, h := range all[:c.report] {
					h.free("x")
				}
				if took := (<-got).Sub(began); took > time.Duration(c.within)*time.Millisecond {
					t.Errorf("acquired %v after the hint", took)
				}
			})
		})
	}
}

func TestHintWithoutWaiterIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &hinting{node: newNode(), requests: make(chan lease.Claim, 1)}
		s, err := quorum.New([]quorum.Member{{Name: "a", Store: h}, {Name: "b", Store: newNode()}, {Name: "c", Store: newNode()}}, quorum.Options{})
		if err != nil {
			t.Fatal(err)
		}
		notices := 0
		stop := s.Notify(func(driver.Notice) { notices++ })
		h.free("nobody")
		h.Tell(driver.Notice{Name: "x", ID: "y"})
		if stop(); notices != 1 {
			t.Errorf("%d notices were forwarded, want only the break", notices)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		h.free("nobody")
		if h.Wanted() {
			t.Error("still subscribed after Close")
		}
	})
}
