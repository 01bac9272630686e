package protocol

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// sharedLock is the parsed value of a read lock or semaphore; see scripts/shares.lua.
type sharedLock struct {
	capacity int
	token    string // of one holder
}

func parseSharedLock(value string) (sharedLock, bool) {
	const (
		capacityField = 0
		tokenField    = 3 // the last, which contains further dots
	)
	rest, ok := strings.CutPrefix(value, "*")
	parts := strings.SplitN(rest, ".", tokenField+1)
	if !ok || len(parts) <= tokenField {
		return sharedLock{}, false
	}
	capacity, err := strconv.ParseUint(parts[capacityField], 10, intBits)
	return sharedLock{capacity: int(capacity), token: parts[tokenField]}, err == nil
}

// tokenOf returns the token in a lock's value. Another library's value is returned unchanged.
func tokenOf(value string) string {
	if c, ok := parseSharedLock(value); ok {
		return c.token
	}
	return value
}

// otherMode returns the error for a name that is in use with a different capacity.
func otherMode(c lease.Claim, capacity int) error {
	e := &lease.ModeError{Want: c.Mode, WantSlots: c.Slots}
	if capacity != lease.Whole {
		e.Have, e.HasSlots = lease.Permit, capacity
	}
	return e
}

// shareEntries returns the unexpired shares, ordered by ticket.
func shareEntries(r Reply, c sharedLock, shares map[string]string) []lease.Entry {
	now := r.Now.Truncate(time.Millisecond) // as in the scripts
	var all []lease.Entry
	for id, text := range shares {
		if e, ok := shareEntry(id, text, c.capacity); ok && !e.Expires.Before(now) {
			all = append(all, e)
		}
	}
	slices.SortFunc(all, func(a, b lease.Entry) int { return cmp.Compare(a.Ticket, b.Ticket) })
	return all
}

// The fields of a share, in order; see save in scripts/shares.lua.
const (
	shareEnds = iota
	shareWeight
	shareSince
	_ // the holder's channel
	shareToken
	shareFields
)

// shareEntry parses a share.
func shareEntry(id, text string, capacity int) (lease.Entry, bool) {
	parts, ok := cutAll(text, shareFields)
	if !ok {
		return lease.Entry{}, false
	}
	ends, err := strconv.ParseUint(parts[shareEnds], 10, luaBits)
	weight, err2 := strconv.ParseUint(parts[shareWeight], 10, intBits)
	since, err3 := strconv.ParseUint(parts[shareSince], 10, luaBits)
	token, err4 := lease.ParseToken(parts[shareToken])
	if cmp.Or(err, err2, err3, err4) != nil {
		return lease.Entry{}, false
	}
	return lease.Entry{
		Claim:  claimOf(id, token.Owner, capacity, int(weight)),
		Ticket: token.Ticket, Joined: time.UnixMicro(int64(token.Ticket)),
		Granted: time.UnixMilli(int64(since)), Expires: time.UnixMilli(int64(ends)),
	}, true
}

// claimOf builds a claim from its stored fields. A need of 0 means exclusive.
func claimOf(id string, owner lease.Owner, capacity, need int) lease.Claim {
	c := lease.Claim{ID: id, Owner: owner}
	switch {
	case need == 0:
	case capacity == lease.Whole:
		c.Mode = lease.Shared
	default:
		c.Mode, c.Slots, c.Need = lease.Permit, capacity, need
	}
	return c
}

var errShares = &driver.Fault{
	Kind: driver.Refused,
	Err:  errors.New("plain mode cannot break a read lock or a permit; use a store with scripts"),
}
