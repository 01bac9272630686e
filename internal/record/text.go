package record

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// Text is the JSON form of a Record. Times are Unix microseconds. The fields and their order match
// version 1 of the lock file format.
type Text struct {
	Last   uint64           `json:"last"`
	Claims []claimText      `json:"claims,omitempty"`
	Seal   *Seal            `json:"seal,omitempty"`
	Left   map[string]int64 `json:"left,omitempty"`
}

// claimText is the JSON form of a claim. The owner is encoded in the token, which is always ASCII.
type claimText struct {
	Token   string        `json:"token"`
	Bound   []string      `json:"bound,omitempty"`
	Mode    lease.Mode    `json:"mode,omitempty"`
	Slots   int           `json:"slots,omitempty"`
	Need    int           `json:"need,omitempty"`
	TTL     time.Duration `json:"ttl"`
	OnSeal  lease.OnSeal  `json:"onseal,omitempty"`
	Room    int           `json:"room,omitempty"`
	Joined  int64         `json:"joined"`
	Granted int64         `json:"granted,omitempty"`
	Expires int64         `json:"expires"`
}

// Seal is the JSON form of a seal. Fields that may contain invalid UTF-8 are byte slices.
type Seal struct {
	Until  int64  `json:"until"`
	Value  []byte `json:"value,omitempty"`
	Victim string `json:"victim,omitempty"`
	By     []byte `json:"by,omitempty"`
	Reason []byte `json:"reason,omitempty"`
}

// SealOf returns the JSON form of a seal that expires at until, on the caller's clock.
func SealOf(s lease.Seal, until int64) *Seal {
	return &Seal{Until: until, Value: []byte(s.Value), Victim: s.Victim, By: []byte(s.By), Reason: []byte(s.Reason)}
}

// Seal returns the stored seal with the given time remaining.
func (s *Seal) Seal(left time.Duration) lease.Seal {
	return lease.Seal{For: left, Value: string(s.Value), Victim: s.Victim, By: string(s.By), Reason: string(s.Reason)}
}

// ErrBroken indicates data that no release could have written.
var ErrBroken = errors.New("corrupt lock data")

// Text returns the JSON form of r.
func (r *Record) Text() Text {
	t := Text{Last: r.Queue.Last}
	t.Claims = slices.Grow(t.Claims, len(r.Queue.Claims))
	for _, e := range r.Queue.Claims {
		c := claimText{
			Token: e.Token().String(), Bound: r.Bound[e.ID],
			Mode: e.Mode, Slots: e.Slots, Need: e.Need, TTL: e.TTL, OnSeal: e.OnSeal, Room: e.Room,
			Joined: e.Joined.UnixMicro(), Expires: e.Expires.UnixMicro(),
		}
		if e.Held() {
			c.Granted = e.Granted.UnixMicro()
		}
		t.Claims = append(t.Claims, c)
	}
	if s := r.Queue.Seal(); s.Closed() {
		t.Seal = SealOf(s, r.Queue.Now.Add(s.For).UnixMicro())
	}
	for id, until := range r.Queue.Tombstones() {
		if t.Left == nil {
			t.Left = make(map[string]int64)
		}
		t.Left[id] = until.UnixMicro()
	}
	return t
}

// Record decodes a Text that was stored at time now. It rejects the whole Text if any part is
// invalid, so that corrupt data cannot appear to be a free lock.
func (t Text) Record(name string, now time.Time) (*Record, error) {
	if err := lease.CheckName(name); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBroken, err)
	}
	r := New(name, t.Last)
	r.Queue.Now = now
	r.Queue.Claims = slices.Grow(r.Queue.Claims, len(t.Claims))
	r.Bound = make(map[string][]string, len(t.Claims))
	for id, until := range t.Left {
		r.Queue.SetLeft(id, time.UnixMicro(until))
	}
	for _, c := range t.Claims {
		if err := r.add(c); err != nil {
			return nil, err
		}
	}
	if s := t.Seal; s != nil && s.Until > now.UnixMicro() {
		r.Queue.SetSeal(s.Seal(time.UnixMicro(s.Until).Sub(now)))
	}
	return r, nil
}

func (r *Record) add(c claimText) error {
	token, err := lease.ParseToken(c.Token)
	if err != nil {
		return fmt.Errorf("%w: claim %q: %w", ErrBroken, lease.Abridged(c.Token), err)
	}
	e := lease.Entry{
		ID: token.ID, Mode: c.Mode, Slots: c.Slots, Need: c.Need, Owner: token.Owner, TTL: c.TTL, OnSeal: c.OnSeal,
		Ticket: token.Ticket, Room: c.Room, Joined: time.UnixMicro(c.Joined), Expires: time.UnixMicro(c.Expires),
	}
	if c.Granted != 0 {
		e.Granted = time.UnixMicro(c.Granted)
	}
	_, duplicate := r.Bound[e.ID]
	before := uint64(0)
	if n := len(r.Queue.Claims); n > 0 {
		before = r.Queue.Claims[n-1].Ticket
	}
	switch err := e.Check(); {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrBroken, err)
	case e.Ticket <= before || e.Ticket > r.Queue.Last:
		return fmt.Errorf("%w: ticket %d is out of order (previous %d, last issued %d)", ErrBroken, e.Ticket, before, r.Queue.Last)
	case duplicate:
		return fmt.Errorf("%w: duplicate claim %s", ErrBroken, lease.Abridged(e.ID))
	case len(r.Queue.Claims) > 0 && r.Queue.Claims[0].Capacity() != e.Capacity():
		return fmt.Errorf("%w: claims have different capacities", ErrBroken)
	case slices.ContainsFunc(c.Bound, func(s string) bool { return !ValidStore(s) }):
		return fmt.Errorf("%w: claim %s is bound to %q", ErrBroken, lease.Abridged(e.ID), c.Bound)
	}
	r.Queue.Claims = append(r.Queue.Claims, e)
	r.Bound[e.ID] = c.Bound
	return nil
}

// ValidStore reports whether id is a valid Store ID, and therefore safe to use in a path.
func ValidStore(id string) bool { return lease.Claim{ID: id, TTL: 1}.Check() == nil }
