package redlatch_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/hookstore"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/memstore"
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
