package lease

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// ErrNewer means that a lock was written in a newer format. Upgrade redlatch to read it.
var ErrNewer = errors.New("written by a newer redlatch")

// ErrForeign means that a lock was not written by redlatch.
var ErrForeign = errors.New("not a redlatch token")

// version is the token's format version.
const version = 1

// Token is the proof of a hold: its claim ID, ticket and owner. Its text is exactly the value of
// the Redis lock key. It does not change during the hold, so scripts can compare it as a whole:
//
//	k3Jw…x9.1.1764551336123456.c=report.sh&h=web-3&p=4711&u=deploy%40web-3
//	ID   version  ticket        owner
type Token struct {
	ID     string
	Ticket uint64
	Owner  Owner

	// text is the token as it was parsed. A newer release may add owner fields that this one
	// ignores, so encoding the fields again might not reproduce the stored value.
	text string
}

func (t Token) String() string {
	if t.text != "" {
		return t.text
	}
	return TokenHead(t.ID) + strconv.FormatUint(t.Ticket, 10) + "." + t.Owner.text()
}

// TokenHead returns the part of a token that precedes the ticket. A server-side script that assigns
// the ticket builds the token from it and [TokenTail].
func TokenHead(id string) string { return id + "." + strconv.Itoa(version) + "." }

// TokenTail returns the part of a token that follows the ticket.
func TokenTail(o Owner) string { return "." + o.text() }

// ParseToken parses a token. The error is [ErrForeign] or [ErrNewer]. The result's String method
// returns text unchanged, even if its fields are modified.
func ParseToken(text string) (Token, error) {
	id, rest, ok := strings.Cut(text, ".")
	if !ok || !validID(id) || strings.ContainsFunc(rest, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return Token{}, ErrForeign
	}
	form, rest, ok := strings.Cut(rest, ".")
	n, err := strconv.ParseUint(form, 10, 31)
	if !ok || err != nil || strconv.FormatUint(n, 10) != form || n == 0 {
		return Token{}, ErrForeign
	}
	if n > version {
		return Token{}, fmt.Errorf("%w (format version %d; this release supports up to %d)", ErrNewer, n, version)
	}
	digits, rest, ok := strings.Cut(rest, ".")
	ticket, err := strconv.ParseUint(digits, 10, 64)
	if !ok || err != nil || strconv.FormatUint(ticket, 10) != digits {
		return Token{}, ErrForeign
	}
	owner, err := parseOwner(rest)
	if err != nil {
		return Token{}, ErrForeign
	}
	return Token{ID: id, Ticket: ticket, Owner: owner, text: text}, nil
}
