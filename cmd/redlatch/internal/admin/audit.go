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

// Break modes, as they appear in audit records.
const (
	ModeAcknowledge = "answer" // blocked until the holder acknowledges or its lease expires
	ModeNow         = "now"
	ModeTake        = "take"
)

// AuditRecord is the redlatch.audit/v1 document, which describes one break.
type AuditRecord struct {
	Schema    string       `json:"schema"`
	ID        string       `json:"id,omitempty"`
	At        *view.Time   `json:"at,omitempty"`
	Outcome   string       `json:"outcome"` // broken, already_free, dry_run
	Name      string       `json:"name"`
	By        Actor        `json:"by"`
	Old       *view.Holder `json:"old"`
	Fence     *uint64      `json:"fence"` // of the previous holder
	Reason    string       `json:"reason,omitempty"`
	Mode      string       `json:"mode,omitempty"`
	TakeMS    int64        `json:"take_ms,omitempty"`
	MayWorkMS int64        `json:"may_work_ms"` // how long the previous holder may keep running
	Via       string       `json:"via,omitempty"`
	Store     string       `json:"store,omitempty"`
}

// Actor identifies who broke a lock.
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

// AuditLog writes records to the system log and, optionally, to a file.
type AuditLog struct{ file *os.File }

// OpenAuditLog opens the log; path may be empty. Call it before Break, so that an unwritable log
// prevents the break.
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

// Write appends r with a single write, so that concurrent writers do not interleave.
func (l *AuditLog) Write(r AuditRecord) error {
	line := view.JSON(r)
	systemLog(line)
	if l.file == nil {
		return nil
	}
	if _, err := l.file.WriteString(line + "\n"); err != nil {
		return err
	}
	return l.file.Sync()
}

// Close closes the file.
func (l *AuditLog) Close() {
	if l.file != nil {
		_ = l.file.Close() // Write has already synced it
	}
}
