// Package fence uses fencing tokens to reject writes from stale lock holders.
//
// A lease cannot stop a paused holder from resuming and writing after another process has acquired
// the lock. The resource can, if every write carries its holder's fence and the resource records
// the highest one (M. Kleppmann, How to do distributed locking, 2016). How to check depends on the
// resource:
//
//   - In this process, use a [Register].
//   - In PostgreSQL, compare fences in the WHERE clause (see docs/fencing.md), or protect a whole
//     transaction with [GuardTx] or [GuardPgxTx].
//   - In MySQL, do the same, with [GuardMySQLTx].
//   - Over HTTP, use [SetHeader] and [Handler].
//   - In an object store, keep [Token.String] in the object's metadata. Read it, check it with
//     [Token.Admits], and write with If-Match, so that no other write can come between the read
//     and the write. For a new object, use the zero Token and If-None-Match: *. See the example.
//   - On the Redis server that stores the lock, use redisstore.Guard, which checks and writes
//     atomically.
//
// The fences of a name increase as long as the store provides the guarantees in its Features. Only
// the fence of an exclusive lock is useful: concurrent holders may write in any order. Likewise, guard
// each resource with one lock. Every window of a job in package once is a lock of its own.
package fence

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/redlatch/redlatch/internal/cancellation"
)

// Hold is an acquired lock. *redlatch.Held implements it.
type Hold interface {
	Fence() uint64
	Token() string
}

// Token accompanies a write and identifies its fence and holder.
type Token struct {
	Fence  uint64
	Holder string // a digest of the hold's secret token, as 16 hexadecimal digits
}

// Of returns the Token of a hold.
func Of(h Hold) Token {
	if d, ok := h.(interface{ Digest() string }); ok { // cheaper than formatting the token
		return Token{h.Fence(), d.Digest()}
	}
	sum := sha256.Sum256([]byte(h.Token()))
	return Token{h.Fence(), hex.EncodeToString(sum[:8])}
}

// String encodes t for storage or transmission as the fence, a dot and the holder. The zero Token,
// which represents a resource that was never written, is "0.".
func (t Token) String() string { return strconv.FormatUint(t.Fence, 10) + "." + t.Holder }

// Parse decodes a Token. It accepts only the exact format of [Token.String].
func Parse(text string) (Token, error) {
	fence, holder, _ := strings.Cut(text, ".")
	n, err := strconv.ParseUint(fence, 10, 64)
	t := Token{n, holder}
	zeroOrValid := t == (Token{}) || t.valid()
	if err != nil || t.String() != text || !zeroOrValid {
		return Token{}, fmt.Errorf("invalid fencing token %q: want a fence, a dot and 16 hexadecimal digits, such as 42.0123456789abcdef", truncate(text))
	}
	return t, nil
}

// valid reports whether t could belong to a hold.
func (t Token) valid() bool {
	const holderDigits = 16
	_, err := hex.DecodeString(t.Holder)
	isLowerHex := err == nil && strings.ToLower(t.Holder) == t.Holder
	return t.Fence > 0 && len(t.Holder) == holderDigits && isLowerHex
}

func truncate(text string) string {
	const limit = 64
	if len(text) > limit {
		return text[:limit] + "..."
	}
	return text
}

// ErrStale reports that a write was rejected because of its token.
var ErrStale = errors.New("a later holder of the lock has written")

func init() { cancellation.Register(ErrStale) }

// StaleError holds the rejected token and that of the last write. It matches [ErrStale].
type StaleError struct {
	Got, Last Token
}

func (e *StaleError) Error() string {
	if e.Got.Fence == 0 {
		return "the write has no fence: use fence.Of with a lock from a store that issues fences"
	}
	if e.Got.Fence == e.Last.Fence {
		return fmt.Sprintf("another holder has written with the same fence, %d: this lock's fences are not increasing", e.Got.Fence)
	}
	return fmt.Sprintf("%v: fence %d is below the last write's fence %d", ErrStale, e.Got.Fence, e.Last.Fence)
}

// Is reports whether target is [ErrStale].
func (e *StaleError) Is(target error) bool { return target == ErrStale }

// Admits returns nil if a write with next may follow a write with t, and a [StaleError] otherwise.
// A holder may write repeatedly. A zero fence is rejected, as is a fence that another holder has
// used.
func (t Token) Admits(next Token) error {
	sameHolder := next == t && next.Fence > 0
	if next.Fence > t.Fence || sameHolder {
		return nil
	}
	return &StaleError{Got: next, Last: t}
}
