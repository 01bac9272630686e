package main

import (
	"time"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/lease"
)

// lockJSON is one lock as ls, who and is-held show it to programs, redlatch.lock/v1.
// Times are the store's.
type lockJSON struct {
	Schema      string       `json:"schema"`
	Name        string       `json:"name"`
	State       string       `json:"state"`
	Mode        *string      `json:"mode"`  // null: nobody uses it
	Slots       *int         `json:"slots"` // null: no bound
	SlotsUsed   int          `json:"slots_used"`
	Holders     []holderJSON `json:"holders"`
	Waiters     []waiterJSON `json:"waiters"`
	Fence       *uint64      `json:"fence"` // null: none was given yet
	Seal        *sealJSON    `json:"seal"`
	Once        []lockJSON   `json:"once,omitempty"`         // for a free name, the locks of its once jobs
	OnceRunning bool         `json:"once_running,omitempty"` // one of those jobs is running
	Store       string       `json:"store"`
	Unread      []string     `json:"unread,omitempty"` // of several servers, those that did not answer, and why
	ObservedAt  *stamp       `json:"observed_at"`
}

// holderJSON is a holder. Of one that does not use redlatch little is known: null.
type holderJSON struct {
	Owner      *string           `json:"owner"`
	Host       *string           `json:"host"`
	PID        *int              `json:"pid"`
	Command    *string           `json:"command"`
	Runner     string            `json:"runner,omitempty"` // whose the pid is, if not the command's
	Note       string            `json:"note,omitempty"`
	Labels     map[string]string `json:"labels,omitempty"`
	Foreign    bool              `json:"foreign,omitempty"` // it does not use redlatch
	AcquiredAt *stamp            `json:"acquired_at"`
	AgeMS      *int64            `json:"age_ms"`
	RenewedAt  *stamp            `json:"renewed_at"`
	ExpiresAt  *stamp            `json:"expires_at"` // null: never
	TTLLeftMS  *int64            `json:"ttl_left_ms"`
	TTLMS      *int64            `json:"ttl_ms"`
	Fence      *uint64           `json:"fence"`
}

type waiterJSON struct {
	Owner    *string `json:"owner"`
	Host     *string `json:"host"`
	PID      *int    `json:"pid"`
	Command  *string `json:"command"`
	Runner   string  `json:"runner,omitempty"`
	Since    *stamp  `json:"since"`
	Position int     `json:"position"`
}

type sealJSON struct {
	LeftMS int64   `json:"left_ms"`
	Value  *string `json:"value"`
	By     *string `json:"by"`
	Reason *string `json:"reason"`
}

func lockOf(name, store string, q *lease.Queue) lockJSON {
	doc := lockJSON{
		Schema: "redlatch.lock/v1", Name: name, State: inventory.State(q), Fence: known(q.Last), Store: store, ObservedAt: at(q.Now),
		Holders: []holderJSON{}, Waiters: []waiterJSON{}, // empty is [], not null
	}
	holders := q.Holders()
	for _, e := range holders {
		doc.Holders = append(doc.Holders, holderOf(e, q.Now))
	}
	for i, e := range q.Waiters() {
		doc.Waiters = append(doc.Waiters, waiterJSON{known(e.Owner.Name), known(e.Owner.Host), known(e.Owner.PID), known(e.Owner.Command), e.Owner.Runner, at(e.Joined), i + 1})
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
		doc.Seal = &sealJSON{s.For.Milliseconds(), known(s.Value), known(s.By), known(s.Reason)}
	}
	return doc
}

// holderOf is one holder. now is the store's time; zero if that is not known.
func holderOf(e lease.Entry, now time.Time) holderJSON {
	h := holderJSON{
		Owner: known(e.Owner.Name), Host: known(e.Owner.Host), PID: known(e.Owner.PID), Command: known(e.Owner.Command),
		Runner: e.Owner.Runner, Note: e.Owner.Note, Labels: e.Owner.Labels, Foreign: e.Foreign != "", Fence: known(e.Ticket),
		AcquiredAt: at(e.Granted), RenewedAt: at(inventory.RenewedAt(e, now)), ExpiresAt: at(e.Expires),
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

// known is a value for programs, nil if it is the zero one, which stands for what is not known.
func known[T comparable](v T) *T {
	var none T
	if v == none {
		return nil
	}
	return &v
}
