package waitlist_test

import (
	"context"
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/waitlist"
	"github.com/redlatch/redlatch/lease"
)

func TestWaiterSleepsUntilNextPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var list waitlist.List
		began, polls := time.Now(), 0
		st, err := list.Wait(t.Context(), "n", "a", 1, func(context.Context) (lease.Standing, time.Duration, error) {
			polls++
			return lease.Standing{Rev: uint64(polls)}, 5 * time.Second, nil
		})
		if err != nil || st.Rev != 2 || polls != 2 || time.Since(began) != 5*time.Second {
			t.Errorf("%d polls in %v, rev %d, error %v", polls, time.Since(began), st.Rev, err)
		}
	})
}

func TestTimedOutPollIsRetriedOnce(t *testing.T) {
	for timeouts, want := range map[int]error{0: nil, 1: nil, 2: context.DeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			var list waitlist.List
			polls := 0
			_, err := list.Wait(t.Context(), "n", "a", 1, func(ctx context.Context) (lease.Standing, time.Duration, error) {
				if polls++; polls > timeouts {
					return lease.Standing{Rev: 2}, 0, nil
				}
				select {
				case <-ctx.Done():
				case <-time.After(time.Hour):
				}
				return lease.Standing{}, 0, ctx.Err()
			})
			if !errors.Is(err, want) {
				t.Errorf("after %d timeouts: %v, want %v", timeouts, err, want)
			}
		})
	}
}

func TestWakeConditions(t *testing.T) {
	known := waitlist.Dated(lease.Standing{State: lease.Waiting, Ticket: 7}, 0).Rev
	waits := func(id string, ticket uint64) *lease.Queue {
		return &lease.Queue{Claims: []lease.Entry{{ID: id, Ticket: ticket}}}
	}
	for what, c := range map[string]struct {
		wake  func(*waitlist.List)
		wakes bool
	}{
		"its claim":          {func(l *waitlist.List) { l.Wake("a") }, true},
		"another claim":      {func(l *waitlist.List) { l.Wake("b") }, false},
		"its name":           {func(l *waitlist.List) { l.WakeName("n") }, true},
		"another name":       {func(l *waitlist.List) { l.WakeName("m") }, false},
		"everyone":           {func(l *waitlist.List) { l.WakeAll() }, true},
		"changed standing":   {func(l *waitlist.List) { l.Compare("n", waits("a", 8)) }, true},
		"unchanged standing": {func(l *waitlist.List) { l.Compare("n", waits("a", 7)) }, false},
		"removed claim":      {func(l *waitlist.List) { l.Compare("n", waits("b", 7)) }, true},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				var list waitlist.List
				polls := 0
				go func() {
					_, _ = list.Wait(ctx, "n", "a", known, func(context.Context) (lease.Standing, time.Duration, error) {
						polls++
						return lease.Standing{Rev: known}, time.Hour, nil
					})
				}()
				synctest.Wait()
				c.wake(&list)
				synctest.Wait()
				if woken := polls == 2; woken != c.wakes {
					t.Errorf("polled %d times", polls)
				}
			})
		})
	}
}

// The claim changes while the response is in flight.
func TestNotificationDuringPollIsNotLost(t *testing.T) {
	var list waitlist.List
	rev := uint64(1)
	st, err := list.Wait(t.Context(), "n", "a", 1, func(context.Context) (lease.Standing, time.Duration, error) {
		response := lease.Standing{Rev: rev}
		rev = 2
		list.Wake("a")
		return response, time.Hour, nil
	})
	if err != nil || st.Rev != 2 {
		t.Errorf("rev %d, error %v", st.Rev, err)
	}
}

func TestWaitEndsWithContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var list waitlist.List
		_, err := list.Wait(ctx, "n", "a", 1, func(context.Context) (lease.Standing, time.Duration, error) {
			return lease.Standing{Rev: 1}, time.Hour, nil
		})
		var f *driver.Fault
		if !errors.As(err, &f) || f.Kind != driver.Unavailable || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("error %v", err)
		}
		if names := list.Names(); len(names) > 0 {
			t.Errorf("still on the list: %q", names)
		}
	})
}

// Timers do not count the time for which the machine is suspended.
func TestPollIntervalIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var list waitlist.List
		began := time.Now()
		_, err := list.Wait(t.Context(), "n", "a", 1, func(context.Context) (lease.Standing, time.Duration, error) {
			return lease.Standing{Rev: uint64(1 + time.Since(began))}, 100 * time.Hour, nil
		})
		if took := time.Since(began); err != nil || took > time.Minute {
			t.Errorf("polled again after %v, error %v", took, err)
		}
	})
}

// When the first waiter leaves, the next one takes over the polling.
func TestOnlyFirstWaiterPolls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		list, polls := waitlist.List{OneLooks: true}, make([]int, 3)
		var cancels []context.CancelFunc
		for i := range polls {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			cancels = append(cancels, cancel)
			go func() {
				_, _ = list.Wait(ctx, "n", string(rune('a'+i)), 1, func(context.Context) (lease.Standing, time.Duration, error) {
					polls[i]++
					return lease.Standing{Rev: 1}, time.Second, nil
				})
			}()
			synctest.Wait()
		}
		for i := range polls {
			clear(polls)
			synctest.Sleep(10*time.Second + time.Millisecond)
			for j, n := range polls {
				if polling := n >= 10; polling != (j == i) {
					t.Errorf("waiter %d polled %d times while waiter %d was first", j, n, i)
				}
			}
			cancels[i]()
			synctest.Wait()
		}
	})
}

func TestFailedPollEndsWait(t *testing.T) {
	var list waitlist.List
	errDown := errors.New("unavailable")
	if _, err := list.Wait(t.Context(), "n", "a", 1, func(context.Context) (lease.Standing, time.Duration, error) {
		return lease.Standing{}, 0, errDown
	}); !errors.Is(err, errDown) {
		t.Errorf("error %v", err)
	}
}

// A lateContext ends a moment after its deadline, as any context can on a busy machine.
type lateContext struct{ context.Context }

func (c lateContext) Deadline() (time.Time, bool) {
	deadline, ok := c.Context.Deadline()
	return deadline.Add(-time.Millisecond), ok
}

func TestSocketTimeoutAtTheDeadlineEndsTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var list waitlist.List
		_, err := list.Wait(lateContext{ctx}, "n", "a", 1, func(ctx context.Context) (lease.Standing, time.Duration, error) {
			deadline, _ := ctx.Deadline()
			<-time.After(time.Until(deadline))
			return lease.Standing{}, 0, os.ErrDeadlineExceeded
		})
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want the context's error", err)
		}
	})
}

func TestFinishedWaitLeavesNoEntries(t *testing.T) {
	var list waitlist.List
	_, err := list.Wait(t.Context(), "n", "a", 1, func(context.Context) (lease.Standing, time.Duration, error) {
		return lease.Standing{Rev: 2}, 0, nil
	})
	if n := list.Entries(); err != nil || n != 0 {
		t.Errorf("%d entries remain, error %v; want none", n, err)
	}
}

func TestWakeFirstWakesOnlyTheOldestWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		list := waitlist.List{OneLooks: true}
		var polls [2]int
		for i, id := range []string{"a", "b"} {
			go func() {
				_, _ = list.Wait(t.Context(), "n", id, 1, func(context.Context) (lease.Standing, time.Duration, error) {
					polls[i]++
					return lease.Standing{Rev: 1}, time.Hour, nil
				})
			}()
			synctest.Wait()
		}
		list.WakeFirst("n")
		synctest.Wait()
		if want := [2]int{2, 1}; polls != want {
			t.Errorf("the waiters polled %v times, want %v", polls, want)
		}
	})
}
