package admin

import (
	"os"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/inventory"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/lease"
)

const auditSchema = "redlatch.audit/v1"

// How a hold was broken.
const (
	ModeAcknowledge = "answer" // the name opens when the holder has answered, or its lease is over
	ModeNow         = "now"
	ModeTake        = "take"
)

// AuditRecord is what somebody has done to a lock that was not his.
type AuditRecord struct {
	Schema    string       `json:"schema"`
	ID        string       `json:"id,omitempty"`
	At        *view.Time   `json:"at,omitempty"`
	Outcome   string       `json:"outcome"` // broken, already_free, dry_run
	Name      string       `json:"name"`
	By        Actor        `json:"by"`
	Old       *view.Holder `json:"old"`
	Fence     *uint64      `json:"fence"` // of what was broken
	Reason    string       `json:"reason,omitempty"`
	Mode      string       `json:"mode,omitempty"`
	TakeMS    int64        `json:"take_ms,omitempty"`
	MayWorkMS int64        `json:"may_work_ms"` // for how long the old holder may still be at work
	Via       string       `json:"via,omitempty"`
	Store     string       `json:"store,omitempty"`
}

type Actor struct {
	User string `json:"user"`
	Host string `json:"host"`
}

func newAuditRecord(name, store string, e lease.Entry, q *lease.Queue, me redlatch.Owner, o *BreakOptions) AuditRecord {
	r := AuditRecord{
		Schema: auditSchema, ID: lease.NewID(), At: &view.Time{Time: time.Now()}, Outcome: "broken", Name: name, By: Actor{me.Name, me.Host},
		Old: new(view.NewHolder(e, q.Now)), Fence: view.Optional(e.Ticket), Reason: o.Reason, Mode: ModeAcknowledge, Via: o.Via, Store: store,
	}
	if !e.Expires.IsZero() && !inventory.IsReservation(e.Owner) {
		r.MayWorkMS = e.Expires.Sub(q.Now).Milliseconds()
	}
	switch {
	case o.Take:
		r.Mode, r.TakeMS = ModeTake, o.TakeFor.Milliseconds()
	case o.Now, inventory.IsReservation(e.Owner):
		r.Mode = ModeNow
	}
	return r
}

// AuditLog is where such records go.
type AuditLog struct{ file *os.File }

// OpenAuditLog opens the log before anything is done: what cannot be written down is not
// done at all.
func OpenAuditLog(path string) (*AuditLog, error) {
	if path == "" {
		return &AuditLog{}, nil
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		f := exit.Usagef("--audit-log: %v", err)
		f.Hint = "nothing was changed"
		return nil, f
	}
	return &AuditLog{f}, nil
}

// Write appends the record in one call: two who write at once do not mix their lines.
func (l *AuditLog) Write(r AuditRecord) error {
	line := view.JSON(r)
	systemLog(line) // if there is one
	if l.file == nil {
		return nil
	}
	if _, err := l.file.WriteString(line + "\n"); err != nil {
		return err
	}
	return l.file.Sync()
}

func (l *AuditLog) Close() {
	if l.file != nil {
		_ = l.file.Close() // what was written is synced
	}
}
