package redisstore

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
	"github.com/redlatch/redlatch/lease"
)

// reply is a parsed response of response.lua, or of the fast paths in acquire.lua and release.lua.
type reply struct {
	state    string
	ticket   uint64
	room     int
	prev     uint64
	ahead    int
	lease    time.Duration
	taken    bool   // the lock key exists, or a waiter is due to acquire it
	value    string // of the lock key; another library's may be empty
	left     time.Duration
	sealText string
	sealLeft time.Duration
	here     int // nonzero if the server sees the subscription; negative if the user may not publish
	now      time.Time

	once bool   // the call is known to have been sent only once
	info string // for a vote: INFO server, from the same connection
}

// parseResult parses a script's result.
func parseResult(fields []any, err error) (reply, error) {
	if err != nil {
		return reply{}, err
	}
	return parseReply(fields)
}

func parseReply(fields []any) (reply, error) {
	p := parser{fields: fields}
	if len(fields) != 12 {
		return parseShort(p)
	}
	r := reply{
		state: p.text(), ticket: p.number(), room: int(p.number()), prev: p.number(), ahead: int(p.int()), lease: p.millis(),
		taken: p.exists(), value: p.text(), left: p.millis(), sealText: p.text(), sealLeft: p.millis(),
		here: int(p.int()), now: p.micros(),
	}
	if p.err == nil && r.ticket == 0 && (r.state == "held" || r.state == "waiting") {
		return reply{}, errNoTicket(r.state)
	}
	return r, p.err
}

// parseShort parses the response of acquire.lua or release.lua.
func parseShort(p parser) (reply, error) {
	r := reply{state: "held"}
	if len(p.fields) != 2 {
		return reply{}, fmt.Errorf("unexpected response with %d fields", len(p.fields))
	}
	if _, released := p.fields[0].(string); released {
		r.ticket, r.lease = p.number(), p.millis()
	} else {
		r.ticket, r.prev = p.count(), p.count()
		r.now = time.UnixMicro(int64(r.ticket))
	}
	if p.err == nil && r.ticket == 0 {
		return reply{}, errNoTicket(r.state)
	}
	return r, p.err
}

// of fills in the lease, which acquire.lua omits.
func (r reply) of(j joinRequest) reply {
	if r.state == "held" && !r.taken {
		r.lease = time.Duration(j.TTL.Milliseconds()) * time.Millisecond
	}
	return r
}

func errNoTicket(state string) error { return fmt.Errorf("response %q has no ticket", state) }

// standing converts the reply for a claim. A holder in a newer release's format is reported as
// foreign, so that a claim that left or was lost learns its state instead of getting an error.
func (r reply) standing(id string, asked lease.Instant) (lease.Standing, error) {
	st := lease.Standing{
		Ticket: r.ticket, Room: r.room, Prev: r.prev, Asked: asked, Ahead: r.ahead, Lease: r.lease,
		Seal: parseSeal(r.sealText, r.sealLeft),
	}
	switch r.state {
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
		return lease.Standing{}, fmt.Errorf("unexpected response %q", r.state)
	}
	if r.taken {
		h, err := parseHolder(r.value)
		if err != nil {
			h = lease.Holder{Foreign: r.value, Owner: lease.Owner{Name: "a newer redlatch"}} // mutant: newer-release-hold
		}
		st.Holder, st.Left = &h, max(r.left, 0)
	}
	return st, nil
}

// refusal returns an error if the claim can neither acquire the name nor wait for it.
func (r reply) refusal(c lease.Claim) error {
	switch r.state {
	case "full":
		return lease.ErrQueueFull
	case "other":
		return otherMode(c, r.ahead)
	}
	return nil
}

// newer returns an error if a newer release holds the name. The claim must not wait, because that
// release may use a different protocol.
func (r reply) newer() error {
	if !r.taken || r.state == "held" || r.state == "left" {
		return nil
	}
	_, err := parseHolder(r.value)
	return err
}

// foreign reports whether waiters must poll for the holder's release: it uses another library, or
// its lock has no expiry.
func (r reply) foreign() bool {
	if !r.taken {
		return false
	}
	_, err := lease.ParseToken(tokenOf(r.value))
	return err != nil || r.left < 0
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

// A stored seal starts with its victim's ID, or noVictim, for scripts to compare. URL-encoded
// fields follow.
const noVictim = "----------------------"

func sealText(s lease.Seal) string {
	v := url.Values{}
	for key, value := range map[string]string{"v": s.Value, "b": s.By, "r": s.Reason} {
		if value != "" {
			v.Set(key, value)
		}
	}
	victim := s.Victim
	if victim == "" {
		victim = noVictim
	}
	return victim + v.Encode()
}

func parseSeal(text string, left time.Duration) lease.Seal {
	if len(text) < len(noVictim) || left <= 0 {
		return lease.Seal{}
	}
	s := lease.Seal{For: left}
	if victim := text[:len(noVictim)]; victim != noVictim {
		s.Victim = victim
	}
	if v, err := url.ParseQuery(text[len(noVictim):]); err == nil {
		s.Value, s.By, s.Reason = v.Get("v"), v.Get("b"), v.Get("r")
	}
	return s
}

// maxDuration caps durations so that adding one to a time cannot overflow. Redis accepts expiries of
// millions of years.
const maxDuration = 100 * 365 * 24 * time.Hour

func millis(n int64) time.Duration {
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
func (p *parser) exists() bool { return len(p.fields) > 0 && p.fields[0] != nil } // mutant: empty-value-holder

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
	n, err := strconv.ParseUint(p.text(), 10, 53)
	if err != nil {
		p.fail("is not a number")
		return 0
	}
	return n
}

func (p *parser) millis() time.Duration { return millis(p.int()) }

func (p *parser) micros() time.Time { return time.UnixMicro(int64(p.number())) }

// pairs parses a flat list of pairs.
func (p *parser) pairs() [][]string {
	list := p.list()
	if len(list)%2 != 0 {
		p.fail("is a list of odd length")
	}
	if p.err != nil {
		return nil
	}
	return slices.Collect(slices.Chunk(list, 2))
}

// hash reads a hash as a list of fields and values.
func (p *parser) hash() map[string]string {
	h := make(map[string]string)
	for _, pair := range p.pairs() {
		h[pair[0]] = pair[1]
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
