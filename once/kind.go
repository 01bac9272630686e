package once

import (
	"fmt"

	"github.com/redlatch/redlatch"
)

// Kind says what wrote a record. A job and a mark both mean "done in this window", and each accepts
// the other's record. A cache entry conflicts with both.
//
// The empty Kind conflicts with nothing. A run in an [After] window without Options.Cache
// writes it, because it can be either a job or a cache entry. Any stored record can have it.
type Kind string

// The kinds of records. Their values are stored.
const (
	KindJob   Kind = "job"
	KindMark  Kind = "mark"
	KindCache Kind = "cache"
)

// String describes the kind for a message.
func (k Kind) String() string {
	switch k {
	case KindJob:
		return "a once job"
	case KindMark:
		return "a mark"
	case KindCache:
		return "a cache entry"
	}
	return "a once job or a cache entry"
}

// Check returns ErrConflict if name, which has a record of kind k, cannot be used as want.
func (k Kind) Check(name string, want Kind) error {
	if k == "" || want == "" || (k == KindCache) == (want == KindCache) {
		return nil
	}
	return fmt.Errorf("%w: %q is in use as %v, not as %v: use another name", redlatch.ErrConflict, name, k, want)
}

func (r *Run) kind() Kind {
	switch {
	case r.Options.Cache:
		return KindCache
	case r.Window.after:
		return ""
	}
	return KindJob
}
