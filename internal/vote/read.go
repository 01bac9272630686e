package vote

import "context"

type sealReadKey struct{}

// WithSealRead marks the Inspect calls of a caller that needs a name's seal but not the health of
// each server. A quorum then stops waiting soon after a majority agrees, so that a hung server does
// not add its timeout to every read. A context carries the mark through wrappers of the store.
func WithSealRead(ctx context.Context) context.Context {
	return context.WithValue(ctx, sealReadKey{}, true)
}

// IsSealRead reports whether ctx derives from WithSealRead.
func IsSealRead(ctx context.Context) bool { return ctx.Value(sealReadKey{}) != nil }
