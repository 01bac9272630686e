// Package cancellation keeps the cause of a context from being taken for the result of a call.
//
// errgroup cancels a shared context with the first error of its goroutines. If that error says that
// one job is done, a call for another job must not return it as its own.
package cancellation

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
)

// ErrNoResponse means that a wait ended before the store's first response, which shows no outage.
var ErrNoResponse = errors.New("no response")

// results recognize the errors with which this module reports the result of a call.
var results []func(error) bool

// Register declares that the errors that match sentinels are results. Call it only from init.
func Register(sentinels ...error) {
	for _, sentinel := range sentinels {
		results = append(results, func(err error) bool { return errors.Is(err, sentinel) })
	}
}

// RegisterType is like [Register], for a type that has no sentinel.
func RegisterType[E error]() {
	results = append(results, func(err error) bool { return errors.As(err, new(E)) })
}

// IsResult reports whether err is or wraps a registered error.
func IsResult(err error) bool {
	return slices.ContainsFunc(results, func(matches func(error) bool) bool { return matches(err) })
}

// HoldKey asks a context for a hold that it carries and that has ended with Cause. The key is a
// pointer, because Cause may not be comparable.
type HoldKey struct{ Cause error }

// Cause is like [context.Cause], but replaces the result of another call with an error that matches
// ctx.Err() instead. It keeps the loss of a hold that ctx carries, because the caller depends on
// that hold.
func Cause(ctx context.Context) error {
	cause := context.Cause(ctx)
	if !isSiblingResult(ctx, cause) {
		return cause
	}
	return &siblingError{err: ctx.Err(), cause: cause}
}

// Filter applies the rule of [Cause] to the error of a function that may return the cause of ctx.
func Filter(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	cause := context.Cause(ctx)
	if !errors.Is(err, cause) || !isSiblingResult(ctx, cause) {
		return err
	}
	return &siblingError{err: ctx.Err(), cause: err}
}

func isSiblingResult(ctx context.Context, cause error) bool {
	return cause != nil && IsResult(cause) && ctx.Value(&HoldKey{Cause: cause}) == nil
}

// siblingError is the error of a context whose cause is the result of another call.
type siblingError struct{ err, cause error }

func (e *siblingError) Error() string { return e.err.Error() + ": " + e.cause.Error() }
func (e *siblingError) Unwrap() error { return e.err }

// Is matches the application's own errors in the cause. A deadline there is the other call's.
func (e *siblingError) Is(target error) bool {
	return target != context.DeadlineExceeded && !IsResult(target) && errors.Is(e.cause, target)
}

// As finds the application's own error types in the cause. It ignores interfaces, because the other
// call's result may implement them.
func (e *siblingError) As(target any) bool {
	t := reflect.TypeOf(target).Elem()
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	isOurs := strings.HasPrefix(t.PkgPath()+"/", "github.com/redlatch/redlatch/")
	return !isOurs && t.Kind() != reflect.Interface && errors.As(e.cause, target)
}
