package view

import (
	"time"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/lease"
)

// Lock is one lock as ls, who and is-held show it to programs, redlatch.lock/v1.
// Times are the store's.
type Lock struct {
	Schema      string   `json:"schema"`
	Name        string   `json:"name"`
	State       string   `json:"state"`
	Mode        *string  `json:"mode"`  // null: nobody uses it
	Slots       *int     `json:"slots"` // null: no bound
	SlotsUsed   int      `json:"slots_used"`
	Holders     []Holder `json:"holders"`
	Waiters     []Waiter `json:"waiters"`
	Fence       *uint64  `json:"fence"` // null: none was given yet
	Seal        *Seal    `json:"seal"`
	Once        []Lock   `json:"once,omitempty"`         // for a free name, the locks of its once jobs
	OnceRunning bool     `json:"once_running,omitempty"` // one of those jobs is running
	Store       string   `json:"store"`
	Unread      []string `json:"unread,omitempty"` // of several servers, those that did not answer, and why
	ObservedAt  *Time    `json:"observed_at"`
}

// Holder is a holder. Of one that does not use redlatch little is known: null.
type Holder struct {
	Owner      *string           `json:"owner"`
	Host       *string           `json:"host"`
	PID        *int              `json:"pid"`
	Command    *string           `json:"command"`
	Runner     string            `json:"runner,omitempty"` // whose the pid is, if not the command's
	Note       string            `json:"note,omitempty"`
	Labels     map[string]string `json:"labels,omitempty"`
	Foreign    bool              `json:"foreign,omitempty"` // it does not use redlatch
	AcquiredAt *Time             `json:"acquired_at"`
	AgeMS      *int64            `json:"age_ms"`
	RenewedAt  *Time             `json:"renewed_at"`
	ExpiresAt  *Time             `json:"expires_at"` // null: never
	TTLLeftMS  *int64            `json:"ttl_left_ms"`
	TTLMS      *int64            `json:"ttl_ms"`
	Fence      *uint64           `json:"fence"`
}

type Waiter struct {
	Owner    *string `json:"owner"`
	Host     *string `json:"host"`
	PID      *int    `json:"pid"`
	Command  *string `json:"command"`
	Runner   string  `json:"runner,omitempty"`
	Since    *Time   `json:"since"`
	Position int     `json:"position"`
}

type Seal struct {
	LeftMS int64   `json:"left_ms"`
	Value  *string `json:"value"`
	By     *string `json:"by"`
	Reason *string `json:"reason"`
}

func NewLock(name, store string, q *lease.Queue) Lock {
	doc := Lock{
		Schema: "redlatch.lock/v1", Name: name, State: inventory.State(q), Fence: Optional(q.Last), Store: store, ObservedAt: OptionalTime(q.Now),
		Holders: []Holder{}, Waiters: []Waiter{}, // empty is [], not null
	}
	holders := q.Holders()
	for _, e := range holders {
		doc.Holders = append(doc.Holders, NewHolder(e, q.Now))
	}
	for i, e := range q.Waiters() {
		doc.Waiters = append(doc.Waiters, Waiter{Optional(e.Owner.Name), Optional(e.Owner.Host), Optional(e.Owner.PID), Optional(e.Owner.Command), e.Owner.Runner, OptionalTime(e.Joined), i + 1})
	}
	if len(q.Claims) > 0 {
		mode := q.Claims[0].Mode
		doc.Mode = new(mode.String())
		switch mode {
		case lease.Exclusive:
			doc.Slots, doc.SlotsUsed = new(1), len(holders)
		case lease.Permit:
			doc.Slots, doc.SlotsUsed = new(q.Claims[0].Slots), inventory.SlotsUsed(holders)
		default:
			doc.SlotsUsed = len(holders)
		}
	}
	if s := q.Seal(); s.Closed() {
		doc.Seal = &Seal{s.For.Milliseconds(), Optional(s.Value), Optional(s.By), Optional(s.Reason)}
	}
	return doc
}

// NewHolder is one holder. now is the store's time; zero if that is not known.
func NewHolder(e lease.Entry, now time.Time) Holder {
	h := Holder{
		Owner: Optional(e.Owner.Name), Host: Optional(e.Owner.Host), PID: Optional(e.Owner.PID), Command: Optional(e.Owner.Command),
		Runner: e.Owner.Runner, Note: e.Owner.Note, Labels: e.Owner.Labels, Foreign: e.Foreign != "", Fence: Optional(e.Ticket),
		AcquiredAt: OptionalTime(e.Granted), RenewedAt: OptionalTime(inventory.RenewedAt(e, now)), ExpiresAt: OptionalTime(e.Expires),
	}
	if e.Foreign != "" {
		h.AcquiredAt = nil // a store cannot know it
	}
	if h.AcquiredAt != nil && !now.IsZero() {
		h.AgeMS = new(now.Sub(e.Granted).Milliseconds())
	}
	if h.ExpiresAt != nil && !now.IsZero() {
		h.TTLLeftMS = new(e.Expires.Sub(now).Milliseconds())
	}
	if inventory.HasTTL(e, now) {
		h.TTLMS = new(e.TTL.Milliseconds())
	}
	return h
}
