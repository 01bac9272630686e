package batch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/precheck"
)

// An echoService responds to a name with that name.
type echoService struct {
	*Combiner[int, string, string]

	latency time.Duration
	mu      sync.Mutex
	groups  [][]string
}

func newEchoService(t *testing.T, limits Limits, latency time.Duration) *echoService {
	s, tasks := &echoService{latency: latency}, NewTasks()
	t.Cleanup(tasks.Close)
	s.Combiner = NewCombiner(tasks, limits, func(ctx context.Context, _ int, names []string) (results []Result[string]) {
		s.mu.Lock()
		s.groups = append(s.groups, names)
		s.mu.Unlock()
		err := respondAfter(ctx, latency)
		for _, name := range names {
			results = append(results, Result[string]{Done: name != "declined", Value: name, Err: err})
		}
		return results
	})
	return s
}

func respondAfter(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// start starts a call, and returns a function that waits for its result.
func (s *echoService) start(ctx context.Context, name string) func() (string, error) {
	result := sync.OnceValues(func() (string, error) {
		return s.Do(ctx, 0, name, name, func() (string, error) { return "alone", respondAfter(ctx, s.latency) })
	})
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = result()
	}()
	synctest.Wait()
	return func() (string, error) {
		<-done
		return result()
	}
}

func wantResult(t *testing.T, result func() (string, error), want string) {
	t.Helper()
	if got, err := result(); got != want || err != nil {
		t.Errorf("Do = %q, %v; want %q", got, err, want)
	}
}

func TestOnlyCallsBeyondThePoolAreCombined(t *testing.T) {
	for callers, want := range map[int][]int{1: nil, 17: nil, 18: nil, 19: {2}, 100: {64, 19}} {
		synctest.Test(t, func(t *testing.T) {
			s := newEchoService(t, LimitsFor(10), time.Millisecond)
			var results []func() (string, error)
			for i := range callers {
				results = append(results, s.start(t.Context(), fmt.Sprint(i)))
			}
			for i, result := range results {
				if i < 17 || want == nil {
					wantResult(t, result, "alone")
				} else {
					wantResult(t, result, fmt.Sprint(i))
				}
			}
			if !slices.EqualFunc(s.groups, want, func(g []string, size int) bool { return len(g) == size && slices.IsSorted(g) }) {
				t.Errorf("%d callers formed the groups %v, want sorted ones of sizes %v", callers, s.groups, want)
			}
		})
	}
}

func TestDuplicateAndDeclinedMembersContinueAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newEchoService(t, Limits{Size: 64, Wait: time.Second}, time.Second)
		first, duplicate, declined := s.start(t.Context(), "a"), s.start(t.Context(), "a"), s.start(t.Context(), "declined")
		wantResult(t, first, "a")
		wantResult(t, duplicate, "alone")
		wantResult(t, declined, "alone")
	})
}

func TestBlockedCallsDelayOthersOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limits := LimitsFor(10)
		s := newEchoService(t, limits, time.Hour)
		for i := range limits.Separate + limits.Lanes {
			s.start(t.Context(), fmt.Sprint(i))
		}
		start := time.Now()
		for range 10 {
			if _, err := s.Do(t.Context(), 0, "free", "free", func() (string, error) { return "", nil }); err != nil {
				t.Fatal(err)
			}
		}
		// A store may wait as long again for a row, and must stay within 50 ms.
		if took := time.Since(start); took > 25*time.Millisecond {
			t.Errorf("ten calls took %v", took)
		}
	})
}

func TestCanceledMemberAffectsNoOther(t *testing.T) {
	for cancelAfter, want := range map[time.Duration][]string{time.Second / 2: {"b"}, 3 * time.Second / 2: {"a", "b"}} {
		synctest.Test(t, func(t *testing.T) {
			s := newEchoService(t, Limits{Size: 64, Wait: time.Second}, time.Second)
			ctx, cancel := context.WithTimeout(t.Context(), cancelAfter)
			defer cancel()
			start := time.Now()
			canceled, other := s.start(ctx, "a"), s.start(t.Context(), "b")
			if _, err := canceled(); !errors.Is(err, context.DeadlineExceeded) || time.Since(start) != cancelAfter {
				t.Errorf("Do = %v after %v, want a timeout after %v", err, time.Since(start), cancelAfter)
			}
			wantResult(t, other, "b")
			if !slices.Equal(s.groups[0], want) {
				t.Errorf("sent %v, want %v", s.groups, want)
			}
		})
	}
}

func TestGroupEndsWithItsLastMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newEchoService(t, Limits{Size: 1}, time.Hour)
		ctx, cancel := context.WithCancel(t.Context())
		s.start(ctx, "a")
		start := time.Now()
		cancel()
		s.tasks.work.Wait()
		if took := time.Since(start); took > 0 {
			t.Errorf("the group ran for %v without members", took)
		}
	})
}

func TestTimeoutIsAnOutageOnlyIfNoCallSucceeds(t *testing.T) {
	for _, otherSucceeds := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newEchoService(t, Limits{Size: 1}, 6*time.Second)
			if otherSucceeds {
				s.start(t.Context(), "earlier")
				time.Sleep(3 * time.Second)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			if _, err := s.start(ctx, "a")(); driver.Crowded(err) != otherSucceeds || driver.Outage(err) == otherSucceeds {
				t.Errorf("another call succeeded: %v; Do = %#v", otherSucceeds, err)
			}
		})
	}
}

func TestCloseEndsRunningAndWaitingGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newEchoService(t, Limits{Size: 2, Wait: time.Hour}, time.Hour)
		start := time.Now()
		results := []func() (string, error){s.start(t.Context(), "a"), s.start(t.Context(), "b"), s.start(t.Context(), "c")}
		s.tasks.Close()
		for _, result := range results {
			if _, err := result(); !errors.Is(err, precheck.ErrClosed) || time.Since(start) > 0 {
				t.Errorf("Do = %v after %v, want %v at once", err, time.Since(start), precheck.ErrClosed)
			}
		}
	})
}
