package batch

import "context"

type exactKey struct{}

// WithExactOutcome marks a call whose caller must learn whether that very call took effect. A store
// keeps it out of any group that may be unable to tell.
func WithExactOutcome(ctx context.Context) context.Context {
	return context.WithValue(ctx, exactKey{}, true)
}

// NeedsExactOutcome reports whether ctx is derived from [WithExactOutcome].
func NeedsExactOutcome(ctx context.Context) bool { return ctx.Value(exactKey{}) != nil }
