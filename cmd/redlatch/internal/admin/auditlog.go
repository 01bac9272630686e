package admin

import (
	"cmp"
	"os"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
)

// AuditLog writes records to the system log and, if Path is set, to that file. It opens the file for
// each record, so the file can be rotated.
type AuditLog struct {
	Path string

	held *os.File // keeps the reader of a FIFO from seeing EOF between the check and the first record
}

// OpenAuditLog returns a log after checking that it is writable, so that an unwritable log prevents
// an action. path may be empty.
func OpenAuditLog(path string) (*AuditLog, error) {
	l := &AuditLog{Path: path}
	if path == "" {
		return l, nil
	}
	var err error
	l.held, err = l.open()
	if err != nil {
		f := exit.Usagef("--audit-log: %v", err)
		f.Hint = "nothing was changed"
		return nil, f
	}
	return l, nil
}

func (l *AuditLog) open() (*os.File, error) {
	return os.OpenFile(l.Path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
}

// write appends r with a single write, so that concurrent writers do not interleave. l may be nil.
func (l *AuditLog) write(r AuditRecord) error {
	if l == nil {
		return nil
	}
	line := view.JSON(r)
	systemLog(line)
	if l.Path == "" {
		return nil
	}
	f, err := l.open()
	if err != nil {
		return err
	}
	_, err = f.WriteString(line + "\n")
	return cmp.Or(err, f.Sync(), f.Close())
}

// Close releases the file that OpenAuditLog opened.
func (l *AuditLog) Close() {
	if l.held != nil {
		_ = l.held.Close() // nothing was written through it
	}
}
