package redlatch_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/elect"
	"github.com/redlatch/redlatch/fence"
	"github.com/redlatch/redlatch/flight"
	"github.com/redlatch/redlatch/internal/testing/hookstore"
	"github.com/redlatch/redlatch/jobs"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/once"
)

// When the Locker's own timeout ends a call, the error must not suggest that the caller's context
// expired.
func TestStoreTimeoutIsNotTheCallersDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		held := mustLock(t, a, "x", redlatch.Options{TTL: time.Hour})
		token := mustLock(t, a, "y", redlatch.Options{TTL: time.Hour}).Token()
		m.set(func(m *faultyStore) { m.hung = true })
		for what, call := range map[string]func(ctx context.Context) error{
			"lock":    func(ctx context.Context) error { _, err := a.Lock(ctx, "z", redlatch.Options{}); return err },
			"try":     func(ctx context.Context) error { _, err := a.TryLock(ctx, "z", redlatch.Options{}); return err },
			"renew":   func(ctx context.Context) error { return held.Renew(ctx, time.Hour) },
			"break":   func(ctx context.Context) error { _, err := a.Break(ctx, "x", redlatch.BreakOptions{}); return err },
			"release": func(ctx context.Context) error { return a.Release(ctx, "y", token) },
			"resume":  func(ctx context.Context) error { _, err := a.Resume(ctx, "y", token, redlatch.Options{}); return err },
		} {
			err := call(t.Context())
			mustBe(t, err, redlatch.ErrUnavailable)
			if errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "no response") {
				t.Errorf("%s without a deadline: %v", what, err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if err := call(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s with a deadline: %v", what, err)
			}
			cancel()
		}
		err := held.Unlock()
		mustBe(t, err, redlatch.ErrUnavailable)
		if errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("unlock: %v", err)
		}
		m.set(func(m *faultyStore) { m.hung = false })
	})
}

func TestRule6OutageIsNotErrHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, m := pair(t)
		m.set(func(m *faultyStore) { m.down = true })
		for _, call := range map[string]func() error{
			"lock":    func() error { _, err := a.Lock(t.Context(), "x", redlatch.Options{}); return err },
			"try":     func() error { _, err := a.TryLock(t.Context(), "x", redlatch.Options{}); return err },
			"do":      func() error { return a.Do(t.Context(), "x", redlatch.Options{}, nil) },
			"lockall": func() error { _, err := a.LockAll(t.Context(), []string{"x", "y"}, redlatch.Options{}); return err },
		} {
			err := call()
			mustBe(t, err, redlatch.ErrUnavailable, errDown)
			mustNotBe(t, err, redlatch.ErrHeld, redlatch.ErrLost, redlatch.ErrDenied)
		}
	})
}

func TestRule6DeniedIsNotUnavailable(t *testing.T) {
	l := locker(t, failing{memstore.New(), &driver.Fault{Kind: driver.Denied, Err: errors.New("NOPERM")}}, redlatch.Config{})
	_, err := l.TryLock(t.Context(), "x", redlatch.Options{})
	mustBe(t, err, redlatch.ErrDenied)
	mustNotBe(t, err, redlatch.ErrUnavailable, redlatch.ErrHeld)
}

// failing returns the same error from every Join.
type failing struct {
	driver.Store

	err error
}

func (f failing) Join(context.Context, string, lease.Claim) (lease.Standing, error) {
	return lease.Standing{}, f.err
}

// Another library's value is enough to release its lock, so messages must abridge it.
func TestForeignTokenIsAbridged(t *testing.T) {
	const token = "3f2504e0-4f89-11d3-9a0c-0305e82c3301"
	held := &redlatch.HeldError{Holder: &lease.Holder{Foreign: token}}
	l := locker(t, foreignHolder{memstore.New(), token}, redlatch.Config{})
	_, err := l.Break(t.Context(), "x", redlatch.BreakOptions{})
	for _, err := range []error{held, err} {
		if text := err.Error(); strings.Contains(text, token) || !strings.Contains(text, token[:8]) {
			t.Errorf("message %q", text)
		}
	}
}

func TestHeldErrorEscapesItsHolder(t *testing.T) {
	const text = "\x00\x1b[2J\xff\u202e\r\n"
	owner := lease.Owner{Name: text, Host: text, Command: text, Note: text, Labels: map[string]string{text: text}}
	for _, holder := range []lease.Holder{{Foreign: text}, {ID: lease.NewID(), Owner: owner}} {
		message := (&redlatch.HeldError{Name: "x", Holder: &holder, Left: time.Hour}).Error()
		if !utf8.ValidString(message) || strings.ContainsFunc(message, func(r rune) bool { return !unicode.IsPrint(r) }) {
			t.Errorf("the message %q is not printable", message)
		}
		if !strings.Contains(message, "lease ends in 1h") {
			t.Errorf("the message %q does not report the lease", message)
		}
	}
}

func TestForeignLockCannotBeBroken(t *testing.T) {
	l := locker(t, foreignHolder{memstore.New(), "theirs"}, redlatch.Config{})
	_, err := l.Break(t.Context(), "x", redlatch.BreakOptions{Now: true})
	mustBe(t, err, redlatch.ErrConflict)
}

type foreignHolder struct {
	driver.Store

	token string
}

func (f foreignHolder) Inspect(context.Context, string) (lease.Queue, error) {
	return lease.Queue{Claims: []lease.Entry{{Foreign: f.token, Granted: time.Now()}}}, nil
}

func TestNilStoreIsInvalid(t *testing.T) {
	_, err := redlatch.New(nil, redlatch.Config{})
	mustBe(t, err, redlatch.ErrInvalid)
}

func TestErrorSuggestsAUnitForABareTTL(t *testing.T) {
	l := locker(t, memstore.New(), redlatch.Config{})
	_, err := l.Lock(t.Context(), "x", redlatch.Options{TTL: 30})
	mustBe(t, err, redlatch.ErrInvalid)
	if text := err.Error(); !strings.Contains(text, "30ns") || !strings.Contains(text, "30*time.Second") {
		t.Errorf("the message is %q, want the TTL and the same number in seconds", text)
	}
}

func TestErrorAbridgesALongName(t *testing.T) {
	l := locker(t, memstore.New(), redlatch.Config{})
	_, err := l.Lock(t.Context(), strings.Repeat("n", 1<<20), redlatch.Options{})
	if text := err.Error(); len(text) > 300 || !strings.Contains(text, "1048576") {
		t.Errorf("the message has %d bytes, want a short one with the name's length: %.300q", len(text), text)
	}
}

func TestHeldErrorFromInsideDoNamesTheInnerLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		inner := mustLock(t, b, "inner", redlatch.Options{})
		err := a.Do(t.Context(), "outer", redlatch.Options{}, func(ctx context.Context, _ *redlatch.Held) error {
			_, err := a.TryLock(ctx, "inner", redlatch.Options{})
			return err
		})
		if held, ok := errors.AsType[*redlatch.HeldError](err); !ok || held.Name != "inner" {
			t.Errorf("Do = %v, which names %+v; want the inner lock", err, held)
		}
		mustUnlock(t, inner)
	})
}

func TestBreakOfAReleasedLockIsErrNotHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := pair(t)
		mustUnlock(t, mustLock(t, b, "x", redlatch.Options{}))
		_, err := a.Break(t.Context(), "x", redlatch.BreakOptions{})
		mustBe(t, err, redlatch.ErrNotHeld)
	})
}

func TestMessagesOmitAMissingReason(t *testing.T) {
	seal := &redlatch.SealedError{Seal: lease.Seal{By: "ops", For: time.Second}}
	loss := &lease.Loss{Why: lease.Broken, By: "ops"}
	for _, text := range []string{seal.Error(), loss.String()} {
		if strings.Contains(text, "()") || strings.HasSuffix(text, ": ") {
			t.Errorf("the message %q has an empty reason", text)
		}
	}
}

func TestEmptyOwnerIsShownAsAnotherProgram(t *testing.T) {
	if name := (lease.Owner{}).String(); name != "another program" {
		t.Errorf("an empty owner is shown as %q", name)
	}
}

func TestRefusalBeginsWithItsCause(t *testing.T) {
	const cause = `database "shpo" does not exist`
	l, _ := redlatch.New(hookstore.New(memstore.New(), func(context.Context, hookstore.Call) error {
		return &driver.Fault{Kind: driver.Refused, Err: errors.New(cause)}
	}), redlatch.Config{})
	_, err := l.Inspect(t.Context(), "n")
	if !errors.Is(err, redlatch.ErrUnsupported) || err.Error() != `inspect "n": `+cause {
		t.Errorf("err = %v, want ErrUnsupported with the text %s", err, cause)
	}
}

var sentinels = []error{
	redlatch.ErrHeld, redlatch.ErrSealed, redlatch.ErrLost, redlatch.ErrUnavailable, redlatch.ErrDenied, redlatch.ErrNotHeld,
	redlatch.ErrQueueFull, redlatch.ErrUnsupported, redlatch.ErrInvalid, redlatch.ErrConflict, redlatch.ErrClosed,
	redlatch.ErrNotReleased, once.ErrDone, once.ErrSpent, jobs.ErrPaused, fence.ErrStale,
}

// sibling is the name in the errors of another call that shares the context, as under errgroup.
const sibling = "sibling"

func siblingErrors() []error {
	return append([]error{
		&redlatch.Error{Op: "lock", Name: sibling, Err: &redlatch.HeldError{Name: sibling, Cause: context.DeadlineExceeded}},
		&redlatch.SealedError{Name: sibling},
		&redlatch.LostError{Name: sibling},
		&once.DoneError{Name: sibling, Value: sibling},
		&once.SpentError{Name: sibling},
		&jobs.PausedError{Name: sibling},
		&flight.LoadError{By: sibling},
		&fence.StaleError{},
		&driver.Fault{Kind: driver.Denied, Err: errDown},
	}, sentinels...)
}

// hangingStore blocks its calls, once hung is set, until their context ends. Like net/http, it then
// returns the context's cause.
type hangingStore struct {
	driver.Store

	hung bool
}

func (s *hangingStore) hang(ctx context.Context) error {
	if s.hung {
		<-ctx.Done()
	}
	if ctx.Err() != nil {
		return fmt.Errorf("request: %w", context.Cause(ctx))
	}
	return nil
}

func (s *hangingStore) Join(ctx context.Context, name string, c lease.Claim) (lease.Standing, error) {
	if err := s.hang(ctx); err != nil {
		return lease.Standing{}, err
	}
	return s.Store.Join(ctx, name, c)
}

func (s *hangingStore) Inspect(ctx context.Context, name string) (lease.Queue, error) {
	if err := s.hang(ctx); err != nil {
		return lease.Queue{}, err
	}
	return s.Store.Inspect(ctx, name)
}

func (s *hangingStore) Renew(ctx context.Context, refs []driver.Ref) []driver.Outcome {
	if err := s.hang(ctx); err != nil {
		return []driver.Outcome{{Err: err}}
	}
	return s.Store.Renew(ctx, refs)
}

func (s *hangingStore) Names(ctx context.Context, _ string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) { yield("", s.hang(ctx)) }
}

// A scene has what a public call needs.
type scene struct {
	l     *redlatch.Locker
	group *flight.Group
	held  *redlatch.Held // of another name than "x"
}

func errorOf[T any](_ T, err error) error { return err }

// untilCanceled is work that returns the cause of its context.
func untilCanceled(ctx context.Context, _ *redlatch.Held) error {
	<-ctx.Done()
	return context.Cause(ctx)
}

func jobUntilCanceled(ctx context.Context, held *redlatch.Held) (string, error) {
	return "", untilCanceled(ctx, held)
}

func loadSlowly(context.Context) (string, error) {
	time.Sleep(2 * time.Second)
	return "loaded", nil
}

var publicCalls = map[string]func(context.Context, scene) error{
	"Lock":    func(ctx context.Context, s scene) error { return errorOf(s.l.Lock(ctx, "x", redlatch.Options{})) },
	"TryLock": func(ctx context.Context, s scene) error { return errorOf(s.l.TryLock(ctx, "x", redlatch.Options{})) },
	"Lock with retries": func(ctx context.Context, s scene) error {
		return errorOf(s.l.Lock(ctx, "x", redlatch.Options{RetryFor: time.Hour}))
	},
	"Do": func(ctx context.Context, s scene) error { return s.l.Do(ctx, "x", redlatch.Options{}, untilCanceled) },
	"LockAll": func(ctx context.Context, s scene) error {
		return errorOf(s.l.LockAll(ctx, []string{"w", "x"}, redlatch.Options{}))
	},
	"Resume": func(ctx context.Context, s scene) error {
		return errorOf(s.l.Resume(ctx, s.held.Name(), s.held.Token(), redlatch.Options{}))
	},
	"Renew":   func(ctx context.Context, s scene) error { return s.held.Renew(ctx, 0) },
	"Release": func(ctx context.Context, s scene) error { return s.l.Release(ctx, "x", s.held.Token()) },
	"Inspect": func(ctx context.Context, s scene) error { return errorOf(s.l.Inspect(ctx, "x")) },
	"Names":   func(ctx context.Context, s scene) error { return maps.Collect(s.l.Names(ctx, ""))[""] },
	"Break": func(ctx context.Context, s scene) error {
		return errorOf(s.l.Break(ctx, "x", redlatch.BreakOptions{Fence: 1}))
	},
	"Reopen":     func(ctx context.Context, s scene) error { return s.l.Reopen(ctx, "x", "") },
	"Unseal":     func(ctx context.Context, s scene) error { return s.l.Unseal(ctx, "x") },
	"RemoveSeal": func(ctx context.Context, s scene) error { return s.l.RemoveSeal(ctx, "x", lease.Seal{}) },
	"Shutdown":   func(ctx context.Context, s scene) error { return s.l.Shutdown(ctx) }, // Close waits in the same way

	"once.Do": func(ctx context.Context, s scene) error {
		return errorOf(once.Do(ctx, s.l, "x", once.After(time.Hour), once.Options{Wait: true, Attempts: 2}, jobUntilCanceled))
	},
	"once.Do with a slow check": func(ctx context.Context, s scene) error {
		o := once.Options{Check: func(ctx context.Context, _ *redlatch.Held) error { return errorOf(loadSlowly(ctx)) }}
		return errorOf(once.Do(ctx, s.l, "x", once.After(time.Hour), o, jobUntilCanceled))
	},
	"once.Mark": func(ctx context.Context, s scene) error {
		return errorOf(once.Mark(ctx, s.l, "x", once.Every(time.Hour)))
	},
	"once.Look": func(ctx context.Context, s scene) error {
		return errorOf(once.Look(ctx, s.l, "x", once.Scheduled(hourly{}), time.Now()))
	},
	"once.Reset": func(ctx context.Context, s scene) error {
		return errorOf(once.Reset(ctx, s.l, "x", once.Every(time.Hour), time.Now()))
	},
	"once.Attempts": func(ctx context.Context, s scene) error {
		return errorOf(once.Attempts(ctx, s.l, "x", once.Every(time.Hour), time.Now()))
	},
	"Job.Do": func(ctx context.Context, s scene) error {
		return jobs.Job{Locker: s.l, Name: "x", NoHistory: true}.Do(ctx, redlatch.Options{}, untilCanceled)
	},
	"Job.TryDo": func(ctx context.Context, s scene) error {
		return jobs.Job{Locker: s.l, Name: "x", NoHistory: true}.TryDo(ctx, redlatch.Options{}, untilCanceled)
	},
	"Job.Once": func(ctx context.Context, s scene) error {
		job := jobs.Job{Locker: s.l, Name: "x", NoHistory: true}
		return errorOf(job.Once(ctx, once.Scheduled(hourly{}), once.Options{Wait: true}, jobUntilCanceled))
	},
	"elect.Run": func(ctx context.Context, s scene) error {
		return elect.Run(ctx, s.l, "x", elect.Options{}, untilCanceled)
	},
	"elect.Look": func(ctx context.Context, s scene) error { return errorOf(elect.Look(ctx, s.l, "x")) },
	"Group.Do": func(ctx context.Context, s scene) error {
		return errorOf(s.group.Do(ctx, "x", time.Hour, loadSlowly))
	},
	"Group.Do behind another goroutine": func(ctx context.Context, s scene) error {
		go func() {
			// Without a deadline, this call could acquire the lock that the test's cleanup releases.
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
			defer cancel()
			_, _ = s.group.Do(ctx, "x", time.Hour, loadSlowly)
		}()
		synctest.Wait()
		return errorOf(s.group.Do(ctx, "x", time.Hour, loadSlowly))
	},
	"Group.Forget":   func(ctx context.Context, s scene) error { return s.group.Forget(ctx, "x", time.Hour) },
	"Group.ForgetIf": func(ctx context.Context, s scene) error { return s.group.ForgetIf(ctx, "x", "") },
	"Cached.Do": func(ctx context.Context, s scene) error {
		return errorOf(flight.WithCache[string](s.group, emptyCache{}).Do(ctx, "x", time.Hour, loadSlowly))
	},
}

// situations are the states in which a context can end during a call.
var situations = []string{"canceled before", "free", "held here", "held elsewhere", "store hangs", "store is down"}

// interrupt makes a call whose context is canceled with cause, and returns its error.
func interrupt(t *testing.T, call func(context.Context, scene) error, situation string, cause error) (err error) {
	synctest.Test(t, func(t *testing.T) {
		shared := memstore.New()
		faulty := &faultyStore{Store: shared}
		store := &hangingStore{Store: faulty}
		l := locker(t, store, redlatch.Config{KeepOnClose: true}) // Resume makes two holds of one claim
		long := redlatch.Options{TTL: time.Hour}
		s := scene{l: l, group: must(flight.New(l, flight.Options{})), held: mustLock(t, l, "another", long)}
		ctx, cancel := context.WithCancelCause(t.Context())
		switch situation {
		case "canceled before":
			cancel(cause)
		case "held here":
			mustLock(t, l, "x", long)
		case "held elsewhere":
			mustLock(t, locker(t, shared, redlatch.Config{}), "x", long)
		case "store hangs":
			store.hung = true
		case "store is down":
			faulty.set(func(m *faultyStore) { m.down = true })
		}
		time.AfterFunc(time.Second, func() { cancel(cause) })
		err = call(ctx, s)
		faulty.set(func(m *faultyStore) { m.down = false })
		time.Sleep(10 * time.Second) // for a load in another goroutine
	})
	return err
}

// meaning lists what a caller can conclude from err.
func meaning(err error) string {
	matches := []string{fmt.Sprint("failed: ", err != nil)}
	for _, target := range append([]error{context.Canceled, context.DeadlineExceeded}, sentinels...) {
		if errors.Is(err, target) {
			matches = append(matches, target.Error())
		}
	}
	if held, ok := errors.AsType[*redlatch.HeldError](err); ok {
		matches = append(matches, "holder of "+held.Name)
	}
	if _, ok := errors.AsType[*flight.LoadError](err); ok {
		matches = append(matches, "shared failure")
	}
	if _, ok := errors.AsType[*driver.Fault](err); ok {
		matches = append(matches, "fault")
	}
	return strings.Join(matches, "; ")
}

func TestCauseIsNotTakenForTheResult(t *testing.T) {
	for name, call := range publicCalls {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, situation := range situations {
				want := meaning(interrupt(t, call, situation, context.Canceled))
				for _, cause := range siblingErrors() {
					if got := meaning(interrupt(t, call, situation, cause)); got != want {
						t.Fatalf("%s, with the cause %q:\n got %s\nwant %s", situation, cause, got, want)
					}
				}
			}
		})
	}
}

func TestOtherCausesStayVisible(t *testing.T) {
	errDeclined := errors.New("declined")
	for name, call := range publicCalls {
		for _, situation := range situations {
			if !errors.Is(interrupt(t, call, situation, context.Canceled), context.Canceled) {
				continue // the call does not notice the cancellation
			}
			for _, cause := range []error{errDeclined, errors.Join(errDeclined, redlatch.ErrNotReleased)} {
				err := interrupt(t, call, situation, cause)
				if !errors.Is(err, errDeclined) || errors.Is(err, redlatch.ErrNotReleased) {
					t.Errorf("%s, %s, with the cause %q: got %v", name, situation, cause, err)
				}
			}
		}
	}
}

func TestCauseIsReportedAndNotModified(t *testing.T) {
	cause := &redlatch.HeldError{Name: sibling}
	err := interrupt(t, publicCalls["TryLock"], "canceled before", cause)
	if want := `try "x": context canceled: held by another owner`; err.Error() != want || cause.Name != sibling {
		t.Errorf("got %q, and a cause with the name %q; want %q", err, cause.Name, want)
	}
}

func TestLossOfAnEnclosingHoldStaysVisible(t *testing.T) {
	for _, name := range []string{"Lock", "Do", "LockAll", "once.Do", "Job.Do", "elect.Run", "Group.Do"} {
		synctest.Test(t, func(t *testing.T) {
			a, b, _ := pair(t)
			mustLock(t, b, "x", redlatch.Options{})
			enclosing := must(a.LockAll(t.Context(), []string{"enclosing"}, redlatch.Options{}))
			time.AfterFunc(time.Second, enclosing.Each()[0].MarkLost)
			err := publicCalls[name](enclosing.Context(), scene{l: a, group: must(flight.New(a, flight.Options{}))})
			if lost, ok := errors.AsType[*redlatch.LostError](err); !ok || lost.Name != "enclosing" {
				t.Errorf("%s: got %v, want the loss of the enclosing hold", name, err)
			}
		})
	}
}

func TestContextWithHasEndedIfItsArgumentHas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		held := mustLock(t, locker(t, memstore.New(), redlatch.Config{}), "x", redlatch.Options{})
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		expired, cancel := context.WithTimeout(t.Context(), 0)
		defer cancel()
		for _, ended := range []context.Context{canceled, expired} {
			ctx, stop := held.ContextWith(ended)
			mustBe(t, ctx.Err(), ended.Err())
			stop()
		}
	})
}

func TestContextWithKeepsTheLossOfItsArgument(t *testing.T) {
	for _, name := range []string{"Lock", "Do", "LockAll", "once.Do", "Job.Do", "elect.Run", "Group.Do"} {
		synctest.Test(t, func(t *testing.T) {
			a, b, _ := pair(t)
			mustLock(t, b, "x", redlatch.Options{})
			first, second := mustLock(t, a, "first", redlatch.Options{}), mustLock(t, a, "second", redlatch.Options{})
			ctx, cancel := second.ContextWith(first.Context())
			defer cancel()
			time.AfterFunc(time.Second, first.MarkLost)
			err := publicCalls[name](ctx, scene{l: a, group: must(flight.New(a, flight.Options{}))})
			if lost, ok := errors.AsType[*redlatch.LostError](err); !ok || lost.Name != "first" {
				t.Errorf("%s: got %v, want the loss of the first hold", name, err)
			}
		})
	}
}

// httpError is an application's error type.
type httpError struct{ err error }

func (e *httpError) Error() string { return "409: " + e.err.Error() }
func (e *httpError) Unwrap() error { return e.err }

func TestApplicationsErrorTypeStaysVisible(t *testing.T) {
	for _, result := range siblingErrors() {
		cause := &httpError{result}
		err := interrupt(t, publicCalls["Lock"], "canceled before", cause)
		if found, _ := errors.AsType[*httpError](err); found != cause {
			t.Errorf("with the cause %q: found %v in %v", cause, found, err)
		}
		if got, want := meaning(err), meaning(context.Canceled); got != want {
			t.Errorf("with the cause %q:\n got %s\nwant %s", cause, got, want)
		}
		if errors.As(err, new(*once.DoneError)) || errors.As(err, new(interface{ Timeout() bool })) {
			t.Errorf("with the cause %q: %v exposes the other call's result", cause, err)
		}
	}
}
