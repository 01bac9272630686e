package protocol

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/listing"
	"github.com/redlatch/redlatch/lease"
)

// Reply is a parsed response of response.lua, or of the fast paths in acquire.lua and release.lua.
type Reply struct {
	State    string // held, waiting, busy, left, gone, full or other (in use with another capacity)
	Ticket   uint64
	Room     int
	Prev     uint64
	Ahead    int
	Capacity int // of the lock, if State is other
	Lease    time.Duration
	Taken    bool   // the lock key exists, or a waiter is due to acquire it
	Value    string // of the lock key; another library's may be empty
	Left     time.Duration
	SealText string
	SealLeft time.Duration
	Now      time.Time

	Subscribed bool // the server sees the waiter's subscription
	MayPublish bool // the user may publish to that subscription; false unless Subscribed

	ReliesOnMark bool // the caller skips its work because of a mark, and a Check followed the join

	Once   bool   // the call is known to have been sent only once
	Listed bool   // see LeaveRequest.ListKey
	Info   string // for a vote: INFO server, from the same connection
}

const (
	responseFields = 12 // in a response of response.lua

	luaBits = 53 // the size of an integer that Lua represents exactly
	intBits = 31 // the size of an unsigned integer that fits in an int on every platform
)

// ParseResult parses a script's result.
func ParseResult(fields []any, err error) (Reply, error) {
	if err != nil {
		return Reply{}, err
	}
	return ParseReply(fields)
}

// ParseReply parses the fields of a response.
func ParseReply(fields []any) (Reply, error) {
	p := parser{fields: fields}
	if len(fields) != responseFields {
		return parseShort(p)
	}
	r := Reply{
		State: p.text(), Ticket: p.number(), Room: int(p.number()), Prev: p.number(), Ahead: int(p.int()), Lease: p.millis(),
		Taken: p.exists(), Value: p.text(), Left: p.millis(), SealText: p.text(), SealLeft: p.millis(),
	}
	subscribers := p.int() // negated if the user may not publish
	r.Subscribed, r.MayPublish = subscribers != 0, subscribers > 0
	r.Now = p.micros()
	if r.State == "other" {
		r.Capacity, r.Ahead = r.Ahead, 0 // the script sends both in one field
	}
	if p.err == nil && r.Ticket == 0 && (r.State == "held" || r.State == "waiting") {
		return Reply{}, errNoTicket(r.State)
	}
	return r, p.err
}

// parseShort parses the response of acquire.lua or release.lua.
func parseShort(p parser) (Reply, error) {
	r := Reply{State: "held"}
	if len(p.fields) != 2 {
		return Reply{}, fmt.Errorf("unexpected response with %d fields", len(p.fields))
	}
	if released := p.nextIsText(); released {
		r.Ticket, r.Lease = p.number(), p.millis()
	} else {
		r.Ticket, r.Prev = p.count(), p.count()
		r.Now = time.UnixMicro(int64(r.Ticket))
	}
	if p.err == nil && r.Ticket == 0 {
		return Reply{}, errNoTicket(r.State)
	}
	return r, p.err
}

// ParseBatch parses the response of a batch script for n names. It returns their common ticket and
// the indexes of those that were skipped. For a release, the ticket is the number of locks released.
func ParseBatch(response Result, n int) (ticket uint64, skipped []int, err error) {
	p := parser{fields: response.Fields, err: response.Err}
	if p.nextIsText() {
		ticket = p.number() // batch_acquire.lua
	} else {
		ticket = p.count() // batch_release.lua and batch_seal.lua
	}
	for len(p.fields) > 0 {
		position := p.int()
		if position < 1 || position > int64(n) {
			p.fail(fmt.Sprintf("is not a position in a batch of %d", n))
		}
		skipped = append(skipped, int(position-1))
	}
	grantsWithoutTicket := ticket == 0 && len(skipped) < n
	if ticket > lease.MaxTicket || grantsWithoutTicket {
		p.fail("is out of range")
	}
	if p.err != nil {
		return 0, nil, p.err
	}
	return ticket, skipped, nil
}

// of fills in the lease, which acquire.lua omits.
func (r Reply) of(j JoinRequest) Reply {
	if r.State == "held" && !r.Taken {
		r.Lease = time.Duration(j.TTL.Milliseconds()) * time.Millisecond
	}
	return r
}

func errNoTicket(state string) error { return fmt.Errorf("response %q has no ticket", state) }

// Standing converts the reply for a claim. A holder in a newer release's format is reported as
// foreign, so that a claim that left or was lost learns its state instead of getting an error.
func (r Reply) Standing(id string, asked lease.Instant) (lease.Standing, error) {
	st := lease.Standing{
		Ticket: r.Ticket, Room: r.Room, Prev: r.Prev, Asked: asked, Ahead: r.Ahead, Lease: r.Lease,
		Seal: ParseSeal(r.SealText, r.SealLeft),
	}
	switch r.State {
	case "held":
		st.State = lease.Held
		st.Ahead = 0
		return st, nil
	case "waiting":
		st.State = lease.Waiting
	case "busy":
		st.State = lease.Busy
	case "left":
		st.State = lease.Left
	case "gone":
		st.State = lease.Gone
	default:
		return lease.Standing{}, fmt.Errorf("unexpected response %q", r.State)
	}
	if r.Taken {
		h, err := parseHolder(r.Value)
		if err != nil {
			h = lease.Holder{Foreign: r.Value, Owner: lease.Owner{Name: "a newer redlatch"}}
		}
		st.Holder, st.Left = &h, max(r.Left, 0)
	}
	return st, nil
}

// Refusal returns an error if the claim can neither acquire the name nor wait for it.
func (r Reply) Refusal(c lease.Claim) error {
	switch r.State {
	case "full":
		return lease.ErrQueueFull
	case "other":
		return otherMode(c, r.Capacity)
	}
	return nil
}

// Newer returns an error if a newer release holds the name. The claim must not wait, because that
// release may use a different protocol.
func (r Reply) Newer() error {
	if !r.Taken || r.State == "held" || r.State == "left" {
		return nil
	}
	_, err := parseHolder(r.Value)
	return err
}

// Foreign reports whether waiters must poll for the holder's release: it uses another library, or
// its lock has no expiry.
func (r Reply) Foreign() bool {
	if !r.Taken {
		return false
	}
	_, err := lease.ParseToken(tokenOf(r.Value))
	return err != nil || r.Left < 0
}

// refusedByMark reports whether a join failed because a mark holds the name.
func (r Reply) refusedByMark() bool {
	if r.State != "busy" || !r.Taken {
		return false
	}
	holder, err := parseHolder(r.Value)
	return err == nil && listing.IsMark(holder.Owner)
}

// parseHolder parses a lock key's value. A newer release's value is an error, so that it is not
// mistaken for another library's.
func parseHolder(value string) (lease.Holder, error) {
	t, err := lease.ParseToken(tokenOf(value))
	switch {
	case err == nil:
		return lease.Holder{ID: t.ID, Ticket: t.Ticket, Owner: t.Owner}, nil
	case errors.Is(err, lease.ErrNewer):
		return lease.Holder{}, &driver.Fault{Kind: driver.Misplaced, Err: fmt.Errorf("the lock's value: %w", err)}
	}
	return lease.Holder{Foreign: cmp.Or(value, noValue)}, nil
}

// noValue represents another program's empty value, which would otherwise look like no holder.
const noValue = `""`

// A stored seal starts with its victim's ID, or NoVictim, for scripts to compare. URL-encoded
// fields follow.
const NoVictim = "----------------------"

// SealText returns the stored form of a seal.
func SealText(s lease.Seal) string {
	v := url.Values{}
	for key, value := range map[string]string{"v": s.Value, "b": s.By, "r": s.Reason} {
		if value != "" {
			v.Set(key, value)
		}
	}
	return cmp.Or(s.Victim, NoVictim) + v.Encode()
}

// ParseSeal parses a stored seal whose PTTL is left. Redis keeps a key for one more millisecond
// once its PTTL is 0, and the seal blocks grants until then.
func ParseSeal(text string, left time.Duration) lease.Seal {
	if len(text) < len(NoVictim) || left < 0 {
		return lease.Seal{}
	}
	s := lease.Seal{For: max(left, time.Millisecond)}
	if victim := text[:len(NoVictim)]; victim != NoVictim {
		s.Victim = victim
	}
	if v, err := url.ParseQuery(text[len(NoVictim):]); err == nil {
		s.Value, s.By, s.Reason = v.Get("v"), v.Get("b"), v.Get("r")
	}
	return s
}

// maxDuration caps durations so that adding one to a time cannot overflow. Redis accepts expiries of
// millions of years.
const maxDuration = 100 * 365 * 24 * time.Hour

// Millis converts a TTL from the server. A negative one becomes -1 ms.
func Millis(n int64) time.Duration {
	return time.Duration(max(-1, min(n, maxDuration.Milliseconds()))) * time.Millisecond
}

// parser consumes the fields of a response and keeps the first error.
type parser struct {
	fields []any
	err    error
}

func (p *parser) next() any {
	if len(p.fields) == 0 {
		p.fail("is missing")
		return nil
	}
	f := p.fields[0]
	p.fields = p.fields[1:]
	return f
}

func (p *parser) fail(what string) {
	if p.err == nil {
		p.err = fmt.Errorf("a response field %s", what)
	}
}

// exists reports whether the next field is present and non-nil.
func (p *parser) exists() bool { return len(p.fields) > 0 && p.fields[0] != nil }

// nextIsText reports whether the next field is a string.
func (p *parser) nextIsText() bool {
	if len(p.fields) == 0 {
		return false
	}
	_, isText := p.fields[0].(string)
	return isText
}

func (p *parser) text() string {
	switch f := p.next().(type) {
	case string:
		return f
	case nil:
		return ""
	}
	p.fail("is not a string")
	return ""
}

func (p *parser) int() int64 {
	n, ok := p.next().(int64)
	if !ok {
		p.fail("is not an integer")
	}
	return n
}

func (p *parser) count() uint64 {
	n := p.int()
	if n < 0 {
		p.fail("is negative")
	}
	return uint64(n)
}

// number parses a ticket, which is below 2^53. Scripts send it as a string to keep all digits.
func (p *parser) number() uint64 {
	n, err := strconv.ParseUint(p.text(), 10, luaBits)
	if err != nil {
		p.fail("is not a number")
		return 0
	}
	return n
}

func (p *parser) millis() time.Duration { return Millis(p.int()) }

func (p *parser) micros() time.Time { return time.UnixMicro(int64(p.number())) }

// A pair is a field of a hash and its value, or a member of a sorted set and its score.
type pair struct{ key, value string }

// pairs parses a flat list of pairs.
func (p *parser) pairs() []pair {
	list := p.list()
	if len(list)%2 != 0 {
		p.fail("is a list of odd length")
	}
	if p.err != nil {
		return nil
	}
	var pairs []pair
	for two := range slices.Chunk(list, 2) {
		pairs = append(pairs, pair{key: two[0], value: two[1]})
	}
	return pairs
}

// hash reads a hash as a list of fields and values.
func (p *parser) hash() map[string]string {
	h := make(map[string]string)
	for _, pair := range p.pairs() {
		h[pair.key] = pair.value
	}
	return h
}

func (p *parser) list() []string {
	fields, ok := p.next().([]any)
	if !ok {
		p.fail("is not a list")
	}
	list := make([]string, len(fields))
	for i, f := range fields {
		text, ok := f.(string)
		if !ok {
			p.fail("is not a list of strings")
		}
		list[i] = text
	}
	return list
}

// cutAll splits text at newlines into n parts. The last part may contain newlines.
func cutAll(text string, n int) ([]string, bool) {
	parts := strings.SplitN(text, "\n", n)
	return parts, len(parts) == n
}
