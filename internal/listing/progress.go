package listing

import "context"

type progressKey struct{}

// WithProgress returns a context with which a store calls f for a response that may yield no name. A
// caller that gives up after a time without progress needs that. Any goroutine may call f.
func WithProgress(ctx context.Context, f func()) context.Context {
	return context.WithValue(ctx, progressKey{}, f)
}

// Progress calls the function that was passed to WithProgress, if there is one.
func Progress(ctx context.Context) {
	if f, ok := ctx.Value(progressKey{}).(func()); ok {
		f()
	}
}
